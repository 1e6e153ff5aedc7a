/** An empty program, the baseline for `ollie pub`. It is in this folder so that it uses the same deno.json. */
