package base

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestOutputCountsOnlyOnceItsReaderHasTakenIt(t *testing.T) {
	for name, test := range map[string]struct {
		read func(*os.File)
		want error
	}{
		"takes all":   {func(r *os.File) { _, _ = io.Copy(io.Discard, r) }, nil},
		"exits early": {func(r *os.File) { _, _ = r.Read(make([]byte, 2)); _ = r.Close() }, syscall.EPIPE},
	} {
		r, w, err := os.Pipe()
		testkit.Must(t, err)
		_, err = w.WriteString("a\nb\n")
		testkit.Must(t, err)
		go test.read(r)
		if err := AwaitReader(cli.NewContext(&cli.App{Writer: w}, nil, nil)); !errors.Is(err, test.want) {
			t.Errorf("waiting for a reader that %s: got %v, want %v", name, err, test.want)
		}
		testkit.Must(t, w.Close())
	}
}
