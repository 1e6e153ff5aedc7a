/**
 * The type of a value after its way through JSON. These types follow `values.ts` and `JSON.stringify`.
 *
 * The compiler cannot see that `NaN` and `Infinity` arrive as `null`, or that the getters of a class are missing.
 *
 * @module
 */

/**
 * The `detail` of an event that was published with a `Value`. A type of plain JSON stays itself. A `Date` is a string,
 * a `Map` or a `Set` is an empty object, and methods are missing. Bytes are `unknown`.
 *
 * ```ts
 * import type { Received } from "@ollie/ollie";
 *
 * const order: Received<{ id: number; at: Date }> = { id: 7, at: "2026-01-01T00:00:00.000Z" };
 * ```
 */
export type Received<Value> = Value extends Uint8Array ? unknown : Parsed<Value, null>;

/**
 * The result of parsing the JSON of a value. A `bigint` never arrives, since `publish` rejects. A `Uint8Array` may be a
 * `Buffer`, whose JSON differs.
 *
 * @typeParam Missing the replacement of an {@linkcode Omitted} value
 * @internal
 */
type Parsed<Value, Missing> = unknown extends Value ? Value
  : Value extends JsonPrimitive ? Value
  : Value extends { toJSON(key: string): infer Json } ? Parsed<Json, Missing>
  : Value extends Omitted ? Missing
  : Value extends bigint ? never
  : Value extends ArrayBufferView ? unknown
  : Value extends Plain<Value> ? Value
  : Value extends readonly unknown[] ? ParsedArray<Value>
  : ParsedObject<Enumerable<Value>>;

/**
 * A parsed array or tuple. The compiler expands a mapped array at once, which would never end for a recursive type.
 *
 * @internal
 */
type ParsedArray<List extends readonly unknown[]> = List[number][] extends Required<List>
  ? (List extends unknown[] ? Parsed<List[number], null>[] : readonly Parsed<List[number], null>[])
  : { [Index in keyof List]: Parsed<List[Index], null> };

/**
 * A parsed object. The condition makes hovers and errors show the properties instead of this name.
 *
 * @internal
 */
type ParsedObject<Value> = Value extends unknown
  ? { [Key in keyof Value as KeptKey<Key, Value[Key]>]: Parsed<Required<Value>[Key], undefined> }
  : never;

/**
 * A key, unless it is a symbol or names a method.
 *
 * @internal
 */
type KeptKey<Key, Value> = Key extends symbol ? never
  : unknown extends Value ? Key
  : Value extends Callable ? never
  : Key;

/**
 * The properties that JSON finds in an object. Built-in classes hide theirs.
 *
 * @internal
 */
type Enumerable<Value> = Value extends
  ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | ArrayBufferLike | RegExp | Blob ? Record<never, never>
  : IsError<Value> extends true ? Omit<Value, keyof Error> & Partial<Error>
  : Value;

/**
 * Whether a type is an `Error`. Each object with a `name` and a `message` extends that type.
 *
 * @internal
 */
type IsError<Value> = [Value, keyof Error] extends [Error, keyof Value] ? true : false;

/**
 * A type with `never` in each place that JSON changes. A type that extends it keeps its name when it is received.
 *
 * @internal
 */
type Plain<Value> = unknown extends Value ? Value
  : Value extends JsonPrimitive ? Value
  : Value extends Omitted | bigint ? never
  : Value extends readonly unknown[] ? readonly Plain<Value[number]>[]
  : IsError<Value> extends true ? never
  : { [Key in keyof Value]: Key extends symbol ? never : Plain<Value[Key]> | undefined };

/**
 * The values that JSON keeps as they are.
 *
 * @internal
 */
type JsonPrimitive = string | number | boolean | null;

/**
 * The values that JSON omits from an object, and writes as `null` in an array.
 *
 * @internal
 */
type Omitted = void | symbol | Callable;

/**
 * A function or a class.
 *
 * @internal
 */
type Callable = ((...args: never) => unknown) | (abstract new (...args: never) => unknown);
