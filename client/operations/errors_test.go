package operations

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLostConnectionIsNotBlamedOnSecuritySettings(t *testing.T) {
	got := ErrorText(fmt.Errorf("some records failed: %w", &kgo.ErrFirstReadEOF{}))
	if want := "some records failed: a broker closed the connection"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
