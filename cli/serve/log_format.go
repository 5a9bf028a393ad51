package serve

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// Container logs merge standard output and standard error. If the log has the format JSON, everything else that a
// broker's command prints must therefore be JSON too. It stays on its stream, and the log level does not apply to it.

const logFormat = "balsa.log.format"

// recordWriter turns each message that is written to it into a JSON record.
type recordWriter struct {
	stream io.Writer
	level  slog.Level
}

func (w recordWriter) Write(p []byte) (int, error) {
	if message := strings.TrimPrefix(strings.TrimSpace(string(p)), "balsa: "); message != "" {
		record := slog.NewRecord(time.Now(), w.level, message, 0)
		if err := slog.NewJSONHandler(w.stream, nil).Handle(context.Background(), record); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// givenLogFormat returns the format from the flags or the environment. It applies even if other settings are invalid.
func givenLogFormat(c *cli.Context) string {
	format := os.Getenv("BALSA_LOG_FORMAT")
	for _, setting := range c.StringSlice("set") {
		if value, found := strings.CutPrefix(setting, logFormat+"="); found {
			format = value
		}
	}
	return cmp.Or(c.String("log-format"), format)
}

// useLogFormat converts the command's further output to JSON, if that is the format.
func useLogFormat(c *cli.Context, format string) {
	if format == "json" {
		c.App.Writer = recordWriter{logStream(c.App.Writer), slog.LevelInfo}
		c.App.ErrWriter = recordWriter{logStream(c.App.ErrWriter), slog.LevelWarn}
	}
}

// logStream returns the stream behind a writer of the command, for a logger that formats its own records.
func logStream(w io.Writer) io.Writer {
	if records, ok := w.(recordWriter); ok {
		return records.stream
	}
	return w
}

// withLoggedError prints the error of an action as a JSON record, if the action has chosen that format.
func withLoggedError(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		err := action(c)
		records, isJSON := c.App.ErrWriter.(recordWriter)
		if err == nil || !isJSON {
			return err
		}
		records.level = slog.LevelError
		_, _ = io.WriteString(records, operations.ErrorText(err)) // there is no other place to report it

		// An error without a message is not printed again.
		return base.WithCode(base.ExitCode(err), errors.New(""))
	}
}
