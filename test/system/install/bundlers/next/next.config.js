import { dirname } from "node:path";

// Otherwise Next.js takes the checkout of proglog for the root of this project.
export default { turbopack: { root: dirname(import.meta.dirname) } };
