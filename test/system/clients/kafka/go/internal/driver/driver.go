// Package driver implements the protocol between the checker and a driver, which
// ../../../driver.ts defines.
package driver

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
)

// Request is one operation. Each operation uses only some of the fields.
type Request struct {
	Operation   string
	Brokers     []string
	ClientID    string
	Rack        string
	Security    *Security
	Topic       string
	Partitions  int32
	Records     []Record
	Compression string
	Idempotent  bool
	Batching    string
	Offset      int64
	Count       int
	Committed   bool
	Endings     []string
	Group       string
	Protocol    string
	Explicit    bool
	WaitMs      int
	Timestamp   int64
}

// Security holds the paths of PEM files, and the credentials for SASL.
type Security struct {
	CA, Certificate, Key string
	Mechanism, Token     string
}

// Record is a record to produce, or one that was consumed.
type Record struct {
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Key       *string  `json:"key"`
	Value     *string  `json:"value"`
	Headers   []Header `json:"headers"`
	Timestamp int64    `json:"timestamp"`
}

// Header is the name and the value of a record header.
type Header struct {
	Name  string  `json:"name"`
	Value *string `json:"value"`
}

// Response is the result of an operation.
type Response struct {
	Offset  int64    `json:"offset"`
	Records []Record `json:"records,omitempty"`
	Events  []Event  `json:"events,omitempty"`
	Error   string   `json:"error,omitempty"`
}

// Serve performs the requests on standard input until it ends.
func Serve(perform func(Request) (Response, error), newApplication func(Request) (Application, error)) {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var request Request
		if err := input.Decode(&request); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		var response Response
		var err error
		switch request.Operation {
		case "start":
			var application Application
			if application, err = newApplication(request); err == nil {
				application.start(request)
			}
		case "events":
			response.Events = takeEvents()
		default:
			response, err = perform(request)
		}
		if err != nil {
			response = Response{Error: err.Error()}
		}
		if err := output.Encode(response); err != nil {
			log.Fatal(err)
		}
	}
}

// TLS returns the configuration that trusts the CA and presents the certificate, if there is one.
func (s *Security) TLS() (*tls.Config, error) {
	ca, err := os.ReadFile(s.CA)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	if s.Certificate != "" {
		pair, err := tls.LoadX509KeyPair(s.Certificate, s.Key)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// Bytes converts text to bytes, and keeps null distinct from empty.
func Bytes(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

// Text converts bytes to text, and keeps null distinct from empty.
func Text(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	return new(string(bytes))
}
