package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"example.com/proglog/proglogtest"
)

func TestAnOrderFailsIfTheMailerRefusesIt(t *testing.T) {
	mailer := httptest.NewServer(http.NotFoundHandler())
	defer mailer.Close()
	t.Setenv("MAILER_URL", mailer.URL)
	err := mail(t.Context(), proglogtest.NewJob(t, Order{7, "ann@example.com"}))
	if err == nil || err.Error() != "cannot mail order 7: 404 Not Found" {
		t.Errorf("mail returned %v", err)
	}
}
