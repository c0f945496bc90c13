/** Parses source files with the TypeScript compiler, and finds the places that a test can reach. */
import * as ast from "typescript/ast";
import { API } from "typescript/async";

export interface Site {
  /**
   * - `statement`: one of a list of statements.
   * - `body`: the statement of an `if`, an `else` or a loop that has no braces.
   * - `expression`: a branch of `?:`, or the body of an arrow function that has no braces.
   * - `condition`: the condition of an `if`. It counts as reached only when it is true.
   */
  readonly kind: "statement" | "body" | "expression" | "condition";
  /** Indexes into the text of the file. The end is exclusive. */
  readonly start: number;
  readonly end: number;
  /** The first and the last line, counted from 1. */
  readonly line: number;
  readonly lastLine: number;
}

export interface Source {
  readonly path: string;
  readonly text: string;
  /** In the order of the text. A site comes before those that it contains. */
  readonly sites: readonly Site[];
}

export async function parseSources(files: readonly Omit<Source, "sites">[]): Promise<Source[]> {
  const api = new API();
  try {
    const sources: Source[] = [];
    for (const [index, file] of files.entries()) {
      const { sourceFile } = await api.createSourceFile(`/sources/${index}.ts`, file.text);
      sources.push({ ...file, sites: sitesOf(sourceFile) });
    }
    return sources;
  } finally {
    await api.close();
  }
}

/** Returns `PATH:LINE` and the beginning of the code, on one line. */
export function describeSite({ path, text }: Source, { start, end, line }: Site): string {
  return `${path}:${line}  ${text.slice(start, end).replace(/\s+/g, " ").slice(0, 100)}`;
}

function sitesOf(tree: ast.SourceFile): Site[] {
  const sites: Site[] = [];
  const lineOf = (index: number) => tree.getLineAndCharacterOfPosition(index).line + 1;
  const visit = (node: ast.Node): void => {
    const kind = kindOf(node);
    if (kind !== undefined) {
      const [start, end] = [node.getStart(), node.getEnd()];
      sites.push({ kind, start, end, line: lineOf(start), lastLine: lineOf(end) });
    }
    node.forEachChild(visit);
  };
  tree.forEachChild(visit);
  return sites;
}

function kindOf(node: ast.Node): Site["kind"] | undefined {
  const { parent } = node;
  // A function declaration is hoisted, so it can be called although its place is never reached.
  if (ast.isBlock(node) || ast.isFunctionDeclaration(node)) return undefined;
  if (ast.isSourceFile(parent)) return ast.isExpressionStatement(node) ? "statement" : undefined;
  if (ast.isBlock(parent) || ast.isDefaultClause(parent)) return "statement";
  if (ast.isCaseClause(parent)) return node === parent.expression ? undefined : "statement";
  if (ast.isIfStatement(parent)) return node === parent.expression ? "condition" : "body";
  if (ast.isArrowFunction(parent)) return node === parent.body ? "expression" : undefined;
  if (ast.isConditionalExpression(parent))
    return node === parent.whenTrue || node === parent.whenFalse ? "expression" : undefined;
  const isLoop =
    ast.isForStatement(parent) ||
    ast.isForOfStatement(parent) ||
    ast.isForInStatement(parent) ||
    ast.isWhileStatement(parent);
  return isLoop && node === parent.statement ? "body" : undefined;
}
