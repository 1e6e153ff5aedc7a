/** Credentials for a NATS server: an operator, an account and a user, as `nsc` creates them. */
import { createAccount, createOperator, createUser, type KeyPair } from "@nats-io/nkeys";

/** The credentials of a user. */
export interface Credentials {
  /** Lines for the server's configuration. */
  readonly config: string;
  /** The text of the user's credentials file. */
  readonly credentials: string;
}

/** Creates new credentials. */
export function makeCredentials(): Credentials {
  const [operator, account, user] = [createOperator(), createAccount(), createUser()];
  const accountToken = token(operator, account, { type: "account", limits: { ...UNLIMITED, ...STORAGE } });
  // JetStream needs a system account.
  const system = createAccount();
  const systemToken = token(operator, system, { type: "account", limits: UNLIMITED });
  const userToken = token(account, user, { type: "user", subs: -1, data: -1, payload: -1 });
  const seed = new TextDecoder().decode(user.getSeed());
  return {
    config: `operator: ${token(operator, operator, { type: "operator" })}
system_account: ${system.getPublicKey()}
resolver: MEMORY
resolver_preload: { ${account.getPublicKey()}: ${accountToken}, ${system.getPublicKey()}: ${systemToken} }`,
    credentials: `-----BEGIN NATS USER JWT-----
${userToken}
------END NATS USER JWT------

-----BEGIN USER NKEY SEED-----
${seed}
------END USER NKEY SEED------
`,
  };
}

const STORAGE = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
const UNLIMITED = { subs: -1, data: -1, payload: -1, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 };

/** Signs claims about an account or a user. */
function token(issuer: KeyPair, subject: KeyPair, claims: object): string {
  const body = {
    jti: crypto.randomUUID(),
    iat: Math.floor(Date.now() / 1000),
    iss: issuer.getPublicKey(),
    name: "test",
    sub: subject.getPublicKey(),
    nats: { version: 2, ...claims },
  };
  const signed = `${encoded(JSON.stringify({ typ: "JWT", alg: "ed25519-nkey" }))}.${encoded(JSON.stringify(body))}`;
  return `${signed}.${encoded(issuer.sign(new TextEncoder().encode(signed)))}`;
}

function encoded(data: string | Uint8Array): string {
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  return btoa(String.fromCharCode(...bytes)).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
}
