/** The text of the HTTP/2 GOAWAY that refuses a connection before its first call. The CLI recognizes it, so it must not change. */
export const CONNECTION_LIMIT_TEXT = "the server has reached its connection limit";
