/** The entry point of avsc without streams and RPC. It has no declarations of its own. */
declare module "avsc/etc/browser/avsc-types.js" {
  const avro: Pick<typeof import("avsc"), "Type" | "types">;
  export default avro;
}
