import { type CoreMessage, CoreMessageType } from "./core.ts";
import {
  messageCommit,
  messageEntryCount,
  messageIndex,
  messageIsReject,
  messageTerm,
  messageType,
} from "./core-messages.ts";

/**
 * Omits a follower's response to a commit notice, if it would only repeat the previous acknowledgement (ADR 93).
 *
 * If that one was lost, the leader sends the same message again after its next heartbeat. It then commits nothing new,
 * and gets a response.
 */
export class Acknowledgements {
  #last: CoreMessage | undefined;
  /** The index of the commit notice whose response the core has not returned yet. */
  #noticeIndex: number | undefined;

  /** The last acknowledgement that was sent. */
  get last(): CoreMessage | undefined {
    return this.#last;
  }

  /** Call it for each append message, with the follower's commit index before it. */
  received(append: CoreMessage, commit: number, isQuiesce: boolean): void {
    const index = messageIndex(append);
    const isNotice = messageEntryCount(append) === 0 && messageCommit(append) === index;
    this.#noticeIndex = isNotice && (index > commit || isQuiesce) ? index : undefined;
  }

  /** Takes a message that has waited for the journal. @returns false if it need not be sent */
  admit(message: CoreMessage): boolean {
    if (messageType(message) !== CoreMessageType.appendResponse || messageIsReject(message))
      return true;
    const last = this.#last;
    this.#last = message;
    const index = messageIndex(message);
    if (index !== this.#noticeIndex || last === undefined) return true;
    if (index !== messageIndex(last) || messageTerm(message) !== messageTerm(last)) return true;
    this.#noticeIndex = undefined;
    return false;
  }
}
