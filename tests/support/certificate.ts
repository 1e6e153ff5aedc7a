/** Certificates for tests of TLS. */
import assert from "node:assert/strict";

/** The reason and the remedy if a client does not trust a certificate. */
export const UNKNOWN_ISSUER = "its certificate is self-signed, or its issuer is unknown; to trust it, give the " +
  "self-signed certificate, or else the issuer's, with --ca FILE (in a program, the option ca)";

/**
 * Creates a self-signed certificate.
 *
 * @param directory the directory for the files
 * @param name the beginning of their names
 * @param hosts its `subjectAltName`
 * @returns the paths of the certificate and of its key
 */
export async function certificate(
  directory: string,
  name: string,
  hosts = "DNS:localhost,IP:127.0.0.1,IP:0.0.0.0",
): Promise<[cert: string, key: string]> {
  const [cert, key] = ["cert", "key"].map((kind) => `${directory}/${name}-${kind}.pem`);
  const made = await new Deno.Command("openssl", {
    args: [
      ..."req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2".split(" "),
      // Debian's package ssl-cert puts a certificate with the subject CN=localhost among the trusted ones.
      ..."-subj /O=Ollie/CN=localhost".split(" "),
      ...`-addext subjectAltName=${hosts} -addext basicConstraints=critical,CA:FALSE`.split(" "),
      "-keyout",
      key,
      "-out",
      cert,
    ],
    stderr: "piped",
  }).output();
  assert(made.success, new TextDecoder().decode(made.stderr));
  return [cert, key];
}

/** Requests `/healthz` from a hub over a new connection, and trusts one certificate. */
export async function getOverTls(port: number, caCert: string): Promise<string> {
  using client = Deno.createHttpClient({ caCerts: [caCert] });
  return await (await fetch(`https://localhost:${port}/healthz`, { client })).text();
}
