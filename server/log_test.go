package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/config"
)

// In both formats, every log line identifies the broker, and errors use one key.
func TestLogLines(t *testing.T) {
	for format, want := range map[string]string{
		"text": `level=WARN msg="replica stops" broker=7 topic=orders partition=3 term=12 err="no disk"`,
		"json": `"level":"WARN","msg":"replica stops","broker":7,"topic":"orders","partition":3,"term":12,"err":"no disk"}`,
	} {
		b, err := config.NewBroker(map[string]string{"node.id": "7", "balsa.log.format": format, "balsa.log.level": "warn"})
		if err != nil {
			t.Fatal(err)
		}
		var out, tail strings.Builder
		logger, kept := NewLogger(b, &out)
		logger.Info("not at this level")
		logger.With("topic", "orders", "partition", 3).Warn("replica stops", "term", 12, "error", errors.New("no disk"))
		_, _ = kept.WriteTo(&tail)
		if !strings.Contains(out.String(), want) || strings.Count(out.String(), "\n") != 1 || tail.String() != out.String() || kept.Warnings() != 1 {
			t.Errorf("%s: %s\ntail: %s", format, out.String(), tail.String())
		}
	}
}
