/* A topic or a group can be deleted and created again while its page is open. Its name alone does not identify it. */
import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";

const Check = createContext(async () => {});

/**
 * Ties the forms and actions within it to one topic or group. When that is replaced, they are closed.
 * @param props.identity differs between subjects of the same name
 * @param props.read asks the server for the present identity
 */
export function Subject(props: {
  readonly noun: string;
  readonly identity: string;
  readonly read: () => Promise<string>;
  readonly children: ComponentChildren;
}) {
  const { noun, identity, read } = props;
  const check = async () => {
    if ((await read()) === identity) return;
    throw new RangeError(
      `Nothing was changed, because this ${noun} has been replaced since it was shown.`,
    );
  };
  return (
    <Check.Provider key={identity} value={check}>
      {props.children}
    </Check.Provider>
  );
}

/** Returns the function to call before a change. It throws unless the page's subject still exists. */
export function useSubjectCheck(): () => Promise<void> {
  return useContext(Check);
}
