package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const (
	logService = "/proglog.v1.LogService/"
	// An envelope has a byte of flags and the length of its message.
	envelopeBytes = 5
)

type protocol struct {
	unaryType, streamType string
	isJSON                bool
}

var protocols = map[string]protocol{
	"grpc":     {unaryType: "application/grpc", streamType: "application/grpc"},
	"grpc-web": {unaryType: "application/grpc-web+proto", streamType: "application/grpc-web+proto"},
	"json":     {unaryType: "application/json", streamType: "application/connect+json", isJSON: true},
}

// A client sends requests that are already encoded, and accepts no compression. It takes less CPU
// time from the server than connect-go's client would.
type client struct {
	protocol
	isHTTP2 bool
	url     string
	http    *http.Client
}

// newClient returns a client with connections of its own. In HTTP/2, all its calls share one.
func newClient(o options) client {
	versions := new(http.Protocols)
	transport := &http.Transport{Protocols: versions, MaxIdleConnsPerHost: o.inflight, DisableCompression: true}
	scheme := "http://"
	if o.roots != nil {
		scheme, transport.TLSClientConfig = "https://", &tls.Config{RootCAs: o.roots}
	}
	versions.SetHTTP1(!o.isHTTP2)
	versions.SetHTTP2(o.isHTTP2)
	versions.SetUnencryptedHTTP2(o.isHTTP2)
	if o.isHTTP2 {
		transport.MaxConnsPerHost = 1
	}
	return client{o.protocol, o.isHTTP2, scheme + o.addr + logService, &http.Client{Transport: transport}}
}

// encode returns the body of a request. Only a unary call in JSON has no envelope.
func (c client) encode(request proto.Message, isStream bool) []byte {
	marshal := proto.Marshal
	if c.isJSON {
		marshal = protojson.Marshal
	}
	message, err := marshal(request)
	if err != nil {
		panic(err)
	}
	if c.isJSON && !isStream {
		return message
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

func (c client) post(ctx context.Context, method string, header http.Header, body []byte) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+method, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = header
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	if (response.ProtoMajor == 2) != c.isHTTP2 {
		response.Body.Close()
		return nil, fmt.Errorf("%s: the server responded in %s", method, response.Proto)
	}
	// gRPC reports an early failure in the headers.
	if response.StatusCode != http.StatusOK || response.Header.Get("Grpc-Status") != "" {
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("%s: %s %s%.200s", method, response.Status, response.Header.Get("Grpc-Message"), text)
	}
	return response, nil
}

// call makes a unary call.
func (c client) call(ctx context.Context, method string, body []byte, answer proto.Message) error {
	response, err := c.post(ctx, method, http.Header{"Content-Type": {c.unaryType}}, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if !c.isJSON {
		if err := c.receive(response.Body, answer); err != nil {
			return err
		}
	}
	rest, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case c.isJSON:
		return c.decode(rest, answer)
	case response.Trailer.Get("Grpc-Status") == "0" || bytes.Contains(rest, []byte("grpc-status: 0\r\n")):
		return nil
	}
	return fmt.Errorf("%s ended with %v %q", method, response.Trailer, rest)
}

// receive reads the next envelope, which must hold a message.
func (c client) receive(body io.Reader, into proto.Message) error {
	var envelope [envelopeBytes]byte
	if _, err := io.ReadFull(body, envelope[:]); err != nil {
		return fmt.Errorf("the response has no further message: %w", err)
	}
	message := make([]byte, binary.BigEndian.Uint32(envelope[1:]))
	if _, err := io.ReadFull(body, message); err != nil {
		return err
	}
	if envelope[0] != 0 {
		return fmt.Errorf("the response ended with %.200q", message)
	}
	return c.decode(message, into)
}

func (c client) decode(message []byte, into proto.Message) error {
	if c.isJSON {
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(message, into)
	}
	return proto.Unmarshal(message, into)
}
