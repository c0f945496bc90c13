/** A reader that has reserved memory for one read at a time. */
export interface ReadWaiter {
  /** Lets others use that memory until `wait` has resolved, and then reserves it again. The read must hold no records. */
  unreserved<T>(wait: Promise<T>): Promise<T>;
}
