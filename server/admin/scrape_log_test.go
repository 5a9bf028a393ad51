package admin

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
)

func TestAbandonedScrapesAreNotLogged(t *testing.T) {
	var out bytes.Buffer
	l := scrapeLog{slog.New(slog.NewTextHandler(&out, nil))}
	l.Println("error encoding and sending metric family:", context.Canceled)
	l.Println("error encoding and sending metric family:", http.ErrHandlerTimeout)
	l.Println("error gathering metrics:", errors.New("duplicate label"))
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "error gathering metrics: duplicate label") {
		t.Errorf("log = %q", got)
	}
}
