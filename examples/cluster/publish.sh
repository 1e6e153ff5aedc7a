#!/bin/sh
# Publishes one order through the proxy, with the token in $TOKEN.
#
# A request that fails may still have stored its event. So it has an idempotency key, and the stream stores its retries
# once. Ollie's own clients need no key, since they number their events and retry by themselves.
#
# The token goes through standard input, since other users can read a command line.
curl --fail --no-progress-meter --max-time 10 --retry 6 --retry-all-errors -H @- \
  -H "Idempotency-Key: order-5" -d book http://10.0.0.20/pub/order.new <<END
Authorization: Bearer $TOKEN
END
