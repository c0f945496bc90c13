/** What {@link serverName} returns, also at the beginning of a sentence. */
const SERVER_NAME = /\b([Ss]erver) ([\w.-]+) at \S+:\d+/g;

/** How the description of a problem names a server. */
export function serverName(server: { readonly nodeId: string; readonly address: string }): string {
  return `server ${server.nodeId} at ${server.address}`;
}

/** Replaces the address in each {@link serverName} of a text. An empty address is left out. */
export function withAddresses(text: string, addressOf: (nodeId: string) => string): string {
  return text.replace(SERVER_NAME, (_name, word: string, nodeId: string) => {
    const address = addressOf(nodeId);
    return address === "" ? `${word} ${nodeId}` : `${word} ${nodeId} at ${address}`;
  });
}
