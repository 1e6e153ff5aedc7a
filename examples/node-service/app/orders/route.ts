/** A route of Next.js that places an order, on the bus that the workers use. */
import { bus } from "../../bus.ts";

export async function POST(request: Request) {
  return Response.json(await bus.publish(`order.placed:${crypto.randomUUID()}`, await request.json()));
}
