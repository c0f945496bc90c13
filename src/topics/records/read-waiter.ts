/** A reader that has reserved memory for one read at a time. */
export interface ReadWaiter {
  /** Lets others use that memory until `wait` has resolved, and then reserves it again. The read must hold no records. */
  unreserved<T>(wait: Promise<T>): Promise<T>;
}

/** A reader that reserves memory for each of several reads. */
export interface ReadReserver extends ReadWaiter {
  /** Runs `read` once the memory is reserved, and releases it afterwards. */
  reserving<T>(read: () => Promise<T>): Promise<T>;
}
