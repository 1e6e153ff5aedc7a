// Forwards /api to the backend and /hub to the hub, so that the browser talks to one site.
import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [react()],
  server: {
    proxy: {
      "/api": "http://127.0.0.1:3000",
      "/hub": { target: "http://127.0.0.1:8080", ws: true, rewrite: (path) => path.replace(/^\/hub/, "") },
    },
  },
});
