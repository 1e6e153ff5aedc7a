/** An identity provider that signs JSON Web Tokens, and serves its keys. */
import { exportJWK, generateKeyPair, type JWTPayload, SignJWT } from "jose";
import { JwtTokens } from "../../../lib/servers/auth/jwt_tokens.ts";
import { RemoteKeys } from "../../../lib/servers/auth/remote_keys.ts";

export const AUDIENCE = "https://bus.example";
export const ISSUER = "https://login.example";

/** An identity provider with one key. */
export class Provider {
  readonly #keys: CryptoKeyPair;
  readonly #kid: string | undefined;
  /** The public key. */
  readonly key: object;

  private constructor(keys: CryptoKeyPair, kid: string | undefined, key: object) {
    this.#keys = keys;
    this.#kid = kid;
    this.key = { ...key, kid, alg: "ES256" };
  }

  static async make(kid?: string): Promise<Provider> {
    const keys = await generateKeyPair("ES256", { extractable: true });
    return new Provider(keys, kid, await exportJWK(keys.publicKey));
  }

  /** Signs a token. The default of each claim is valid. */
  token(claims: JWTPayload = {}): Promise<string> {
    const now = Math.floor(Date.now() / 1000);
    const all = { sub: "ann", aud: AUDIENCE, iss: ISSUER, exp: now + 600, ollie: "sub=light.> work=resize", ...claims };
    return new SignJWT(all).setProtectedHeader({ alg: "ES256", kid: this.#kid }).sign(this.#keys.privateKey);
  }
}

export const formatKeySet = (...providers: Provider[]) => JSON.stringify({ keys: providers.map(({ key }) => key) });

/** Serves the key of a new provider. A test can replace the `answer`. */
export async function serveKeys() {
  const provider = await Provider.make("1");
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (): Response => {
    site.requests++;
    return new Response(site.answer);
  });
  const url = `http://127.0.0.1:${server.addr.port}/keys`;
  const keys = new RemoteKeys(url);
  const site = {
    provider,
    answer: formatKeySet(provider),
    requests: 0,
    keys,
    tokens: new JwtTokens({ audience: AUDIENCE, claim: "ollie", keys }),
    args: ["--jwks", url, "--jwt-audience", AUDIENCE, "--jwt-issuer", ISSUER],
    [Symbol.asyncDispose]: () => server.shutdown(),
  };
  return site;
}
