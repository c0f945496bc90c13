package main

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"time"
)

// A connection sends encoded requests in HTTP/1.1, one at a time. The client of net/http would take
// more CPU time from the shared cores than the faster server needs.
type connection struct {
	socket net.Conn
	reader *bufio.Reader
	// body is that of the last response.
	body bytes.Buffer
}

type request struct {
	method, path string
	encoded      []byte
}

func dial(addr string, deadline time.Time) (*connection, error) {
	socket, err := net.DialTimeout("tcp", addr, time.Until(deadline))
	if err != nil {
		return nil, err
	}
	return &connection{socket: socket, reader: bufio.NewReader(socket)}, socket.SetDeadline(deadline)
}

func newRequest(method, host, path string, body []byte) request {
	encoded := fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, path, host)
	if method == http.MethodPut || method == http.MethodPost {
		encoded = fmt.Appendf(encoded, "Content-Type: text/plain\r\nContent-Length: %d\r\n", len(body))
	}
	return request{method, path, fmt.Appendf(encoded, "\r\n%s", body)}
}

// call fails unless the response reports success and a position in the stream.
func (c *connection) call(r request) (next string, isUpToDate bool, err error) {
	if _, err := c.socket.Write(r.encoded); err != nil {
		return "", false, err
	}
	response, err := http.ReadResponse(c.reader, &http.Request{Method: r.method})
	if err != nil {
		return "", false, err
	}
	c.body.Reset()
	if _, err := c.body.ReadFrom(response.Body); err != nil {
		return "", false, err
	}
	next = response.Header.Get("Stream-Next-Offset")
	if response.StatusCode/100 != 2 || next == "" {
		return "", false, fmt.Errorf("%s %s: %s with the offset %q: %.200s", r.method, r.path, response.Status, next, &c.body)
	}
	return next, response.Header.Get("Stream-Up-To-Date") == "true", nil
}
