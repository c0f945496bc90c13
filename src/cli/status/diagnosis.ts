/** One thing that `proglog doctor` has looked at. */
export interface Diagnosis {
  /** "problem": writes fail or data is lost, now or soon. "warning": it works, and may not always. */
  readonly severity: "ok" | "warning" | "problem";
  /** What was looked at, a word or two. */
  readonly check: string;
  readonly what: string;
  /** What to do; undefined when it is well. */
  readonly fix?: string;
}

export function fine(check: string, what: string): Diagnosis {
  return { severity: "ok", check, what };
}

export function warning(check: string, what: string, fix: string): Diagnosis {
  return { severity: "warning", check, what, fix };
}

export function problem(check: string, what: string, fix: string): Diagnosis {
  return { severity: "problem", check, what, fix };
}
