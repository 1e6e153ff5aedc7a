/**
 * Explains why a certificate cannot be used, and what to do. Deno reports the errors of rustls, and `node:tls` the
 * codes of OpenSSL. The tables have only literals, so that bundlers can leave them out.
 *
 * @module
 */
import { getDenoRuntime } from "../runtime/deno.ts";
import { errorMessage, formatCauseChain } from "../runtime/errors.ts";

/** The first line of a certificate in PEM. */
const PEM_HEADER = "-----BEGIN CERTIFICATE-----";

const SYSTEM_CERTIFICATES_ERROR = /Failed to load platform certificates: (.+)/;

/** The faults of a server's certificate: the error, and its explanation. `$1` stands for a detail in parentheses. */
const PEER_CERTIFICATE_ERRORS: readonly (readonly [error: RegExp, explanation: string])[] = [
  [
    /UnknownIssuer|UNABLE_TO_(?:VERIFY_LEAF_SIGNATURE|GET_ISSUER_CERT)|SELF_SIGNED_CERT/,
    "its certificate is self-signed, or its issuer is unknown; to trust it, give the self-signed certificate, or " +
    "else the issuer's, with --ca FILE (in a program, the option ca)",
  ],
  [
    /BadSignature|UnsupportedSignatureAlgorithmForPublicKey|CERT_SIGNATURE_FAILURE/,
    "its certificate names a trusted issuer, but another key signed it; give the issuer's present certificate with " +
    "--ca FILE (in a program, the option ca)",
  ],
  [
    /CaUsedAsEndEntity/,
    "its certificate is that of a CA, which a server cannot use as its own; give the server one made with " +
    "openssl req -x509 -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:HOST",
  ],
  [
    /not valid for any names|Cert does not contain a DNS name|is not cert's CN|UnsupportedCertVersion/,
    "its certificate names no host in subjectAltName; give the server one made with " +
    "openssl req -addext subjectAltName=DNS:HOST",
  ],
  [
    /(?:is only valid for|is not in the cert's (?:altnames|list):) (\S.*)|NotValidForName|ALTNAME_INVALID(?!.*cert's \w+: \S)/,
    "its certificate is for another host$1; use that name in the address, or give the server a certificate for " +
    "this one",
  ],
  [
    /certificate: (?:certificate )?expired|CERT_HAS_EXPIRED/i,
    "its certificate has expired; renew it, or correct the clock of this machine",
  ],
  [
    /NotValidYet|certificate not valid yet|CERT_NOT_YET_VALID/,
    "its certificate is not valid yet; correct the clock of this machine, or that of the issuer",
  ],
  [/invalid peer certificate: (.+)/, "its certificate is not valid$1; give the server another one"],
  [
    SYSTEM_CERTIFICATES_ERROR,
    "the system's certificates cannot be read$1; correct or unset SSL_CERT_FILE, or set DENO_TLS_CA_STORE=mozilla",
  ],
];

/**
 * Explains an error about the certificate of a server.
 *
 * @param error a thrown value, whose causes count too, or the text of an error
 * @returns `REASON; REMEDY`, such as `its certificate has expired; renew it, …`; `undefined` for another error
 */
export function explainCertificateError(error: unknown): string | undefined {
  const causes = formatCauseChain(error);
  for (const [pattern, explanation] of PEER_CERTIFICATE_ERRORS) {
    const [matched, detail] = pattern.exec(causes) ?? [];
    if (matched !== undefined) return explanation.replace("$1", () => detail ? ` (${stripNameTypes(detail)})` : "");
  }
  return undefined;
}

/** Whether an error means that a server has answered a TLS handshake with something else. */
export function isNonTlsResponse(error: unknown): boolean {
  return /InvalidContentType|ERR_SSL_WRONG_VERSION_NUMBER/.test(formatCauseChain(error));
}

/** Removes the kinds from a list of names, such as `DnsName("a") or IpAddress(::1)` and `DNS:a, IP Address:::1`. */
function stripNameTypes(names: string): string {
  return names.replace(/(?:DnsName|IpAddress)\("?(.*?)"?\)/g, "$1").replace(/DNS:|IP Address:/g, "");
}

/**
 * Checks the certificates that a client is to trust. WORKAROUND(Deno 2.9.6): Deno ignores a text without any.
 *
 * @param ca the text of `--ca`, or the option `ca`
 * @returns `REASON; REMEDY`; `undefined` if they can be used
 */
export function findCaProblem(ca: string): string | undefined {
  if (/PRIVATE KEY-----/.test(ca) && !ca.includes(PEM_HEADER)) {
    return "it is a private key; give the certificate instead";
  }
  if (!ca.includes(PEM_HEADER)) return "it has no certificate in PEM; give the text that openssl x509 -in FILE prints";
  try {
    getDenoRuntime()?.createHttpClient({ caCerts: [ca] }).close();
    return undefined;
  } catch (error) {
    if (SYSTEM_CERTIFICATES_ERROR.test(errorMessage(error))) return explainCertificateError(error);
    return `a certificate in it is damaged (${errorMessage(error)}); copy it again`;
  }
}

/** The faults of the certificate and the key that a server is given. */
const OWN_CERTIFICATE_ERRORS: readonly (readonly [error: RegExp, explanation: string])[] = [
  [
    /No certificates found|no.start.line/i,
    "the certificate is not PEM, or is swapped with the key; give the text that openssl x509 -in FILE prints",
  ],
  [
    /No keys found/,
    "the key is not a private key in PEM, or has a password; write a plain one with openssl pkey -in OLD -out NEW",
  ],
  [
    /KeyMismatch|key.values.mismatch/i,
    "the key does not belong to the first certificate; give the matching key, and begin the chain with the server's " +
    "own certificate",
  ],
  [
    /UnsupportedCertVersion/,
    "the certificate has version 1 of X.509; make one with openssl req -addext subjectAltName=DNS:HOST",
  ],
  [
    /failed to parse private key/,
    "the key is damaged, or of an unknown kind; use RSA with 2048 bits or more, or P-256",
  ],
  [/Both 'cert' and 'key' must be provided/, "the certificate or the key is empty; copy both again"],
  [/invalid peer certificate|Unable to decode/, "the certificate or the key is damaged; copy both again"],
];

/**
 * Explains why a server cannot listen with its certificate and its key.
 *
 * @returns `REASON; REMEDY`; `undefined` for another error
 */
export function explainOwnCertificateError(error: unknown): string | undefined {
  return OWN_CERTIFICATE_ERRORS.find(([pattern]) => pattern.test(errorMessage(error)))?.[1];
}
