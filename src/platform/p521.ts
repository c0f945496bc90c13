/**
 * Verifies ECDSA signatures with P-521 and SHA-256 (FIPS 186-5, section 6.4.2). Deno's handshake accepts them, but its
 * `node:crypto` refuses a hash that is so much shorter than the key. All inputs are public, so timing does not matter.
 */
import { createHash, type KeyObject } from "node:crypto";

/** In projective coordinates. `z` is 0 for the point at infinity. */
type Point = readonly [x: bigint, y: bigint, z: bigint];

/** The curve y² = x³ - 3x + B modulo P, with a generator of order N (NIST SP 800-186, section 3.2.1.5). */
const P = 2n ** 521n - 1n;
const B =
  0x51953eb9618e1c9a1f929a21a0b68540eea2da725b99b315f3b8b489918ef109e156193951ec7e937b1652c0bd3bb1bf073573df883d2c34f1ef451fd46b503f00n;
const N =
  0x1fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409n;
const GENERATOR: Point = [
  0xc6858e06b70404e9cd9e3ecb662395b4429c648139053fb521f828af606b4d3dbaa14b5e77efe75928fe1dc127a2ffa8de3348b3c1856a429bf97e7e31c2e5bd66n,
  0x11839296a789a3bc0045c8a5fb42c7d1bd998f54449579b446817afbd17273e662c97ee72995ef42640c550b9013fad0761353c7086a272c24088be94769fd16650n,
  1n,
];
const INFINITY: Point = [0n, 1n, 0n];

const INTEGER = 0x02;
const SEQUENCE = 0x30;
const SIGNATURE_BYTES_MAX = 139;

/** @param key a public key on P-521 */
export function isSignedWithP521(
  message: Uint8Array,
  key: KeyObject,
  signature: Uint8Array,
): boolean {
  const [r, s] = readSignature(signature) ?? [0n, 0n];
  const jwk = key.export({ format: "jwk" });
  const x = toInteger(Buffer.from(jwk.x ?? "", "base64url"));
  const y = toInteger(Buffer.from(jwk.y ?? "", "base64url"));
  if ((x ** 3n - 3n * x + B - y ** 2n) % P !== 0n) return false;
  if (r < 1n || r >= N || s < 1n || s >= N) return false;
  const hash = toInteger(createHash("sha256").update(message).digest());
  const inverse = invert(s, N);
  const [ofGenerator, ofKey] = [(hash * inverse) % N, (r * inverse) % N];
  const terms = [undefined, GENERATOR, [x, y, 1n] as const, add(GENERATOR, [x, y, 1n])];
  let sum = INFINITY;
  for (let bit = 520n; bit >= 0n; bit -= 1n) {
    sum = add(sum, sum);
    const term = terms[Number(((ofGenerator >> bit) & 1n) + 2n * ((ofKey >> bit) & 1n))];
    if (term !== undefined) sum = add(sum, term);
  }
  return sum[2] !== 0n && reduce(sum[0] * invert(sum[2], P)) % N === r;
}

/** The two numbers of an ECDSA signature; undefined unless it is in DER and both are positive. */
function readSignature(signature: Uint8Array): [bigint, bigint] | undefined {
  if (signature.length > SIGNATURE_BYTES_MAX) return undefined;
  const content = signature.subarray(signature[1] === 0x81 ? 3 : 2);
  const r = toInteger(content.subarray(2, 2 + (content[1] ?? 0)));
  const s = toInteger(content.subarray(4 + (content[1] ?? 0)));
  const encode = (tag: number, bytes: Buffer) =>
    Buffer.of(tag, ...(bytes.length < 0x80 ? [] : [0x81]), bytes.length, ...bytes);
  const integers = [r, s].map((value) => {
    // The highest bit is the sign.
    const digits = 2 * Math.ceil((value.toString(2).length + 1) / 8);
    return encode(INTEGER, Buffer.from(value.toString(16).padStart(digits, "0"), "hex"));
  });
  return encode(SEQUENCE, Buffer.concat(integers)).equals(signature) ? [r, s] : undefined;
}

/** Big-endian, without a sign. */
function toInteger(bytes: Uint8Array): bigint {
  return BigInt(`0x0${Buffer.from(bytes).toString("hex")}`);
}

/** The complete formula of Renes, Costello and Batina (2016). It has no special case for doubling or for infinity. */
function add([x1, y1, z1]: Point, [x2, y2, z2]: Point): Point {
  const [xx, yy, zz] = [reduce(x1 * x2), reduce(y1 * y2), reduce(z1 * z2)];
  const xy = reduce(x1 * y2 + x2 * y1);
  const xz = reduce(x1 * z2 + x2 * z1);
  const yz = reduce(y1 * z2 + y2 * z1);
  const shift = reduce(3n * (xz - B * zz));
  const [above, below] = [yy + shift, yy - shift];
  const cross = reduce(3n * (B * xz - xx - 3n * zz));
  const slope = 3n * (xx - zz);
  return [
    reduce(xy * above - yz * cross),
    reduce(slope * cross + below * above),
    reduce(yz * below + xy * slope),
  ];
}

function reduce(value: bigint): bigint {
  const rest = value % P;
  return rest < 0n ? rest + P : rest;
}

/** By Fermat's little theorem. */
function invert(value: bigint, prime: bigint): bigint {
  let result = 1n;
  for (const bit of (prime - 2n).toString(2))
    result = (result * result * (bit === "1" ? value : 1n)) % prime;
  return result;
}
