package sender

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// name names a place of the input in a message.
func (s *Sender) name(p recordio.Place) string {
	switch {
	case p.Line > 0 && p.Line <= len(s.Files):
		return "file " + s.Files[p.Line-1]
	case len(s.Files) > 0 || s.c.IsSet("delimiter"):
		return "record " + p.String()
	}
	return "line " + p.String()
}

// Completed reports a successful Run: the result with -o json, and otherwise the summary.
func (s *Sender) Completed(result map[string]any, summary string) error {
	s.noteRejects(result)
	if base.JSONOutput(s.c) {
		return s.printJSON(result)
	}
	if !s.c.Bool("quiet") {
		fmt.Fprintln(s.c.App.ErrWriter, summary)
	}
	return nil
}

// Stopped adds to an error of Run what is stored and how to continue. With -o json, it also prints these facts, under
// other names than those of a success.
func (s *Sender) Stopped(cause error) error {
	at, stored := s.standing, int(s.records.Load())
	advice := s.advice()
	if errors.Is(cause, errDeleted) && stored > 0 {
		at.left = everything
		advice = "; the destination no longer exists, so create it and send the whole input again, without --resume"
	}
	result := map[string]any{
		"error": operations.ErrorText(cause), "stored": stored, "unknown": at.unknown, "resume": at.left.String(),
	}
	if s.Unconfirmed {
		result["stored"], result["unknown"] = 0, stored+at.unknown
	}
	s.noteRejects(result)
	err := fmt.Errorf("%w (%s %s)%s", cause, humanize.Plural(stored, s.Noun), s.Verb, advice)
	if base.JSONOutput(s.c) {
		return errors.Join(err, s.printJSON(result))
	}
	return err
}

func (s *Sender) advice() string {
	var b strings.Builder
	at, state := s.standing, "stored"
	if s.Unconfirmed {
		state = "sent without confirmation"
	}
	if s.rejected > 0 {
		state += " or rejected"
	}
	if at.upTo.Line > 0 {
		fmt.Fprintf(&b, "; everything up to %s is %s", s.name(at.upTo), state)
	}
	if at.beyond > 0 {
		fmt.Fprintf(&b, "; the count includes %s", humanize.Plural(at.beyond, "later "+s.Noun))
	}
	if at.rejected > 1 {
		fmt.Fprintf(&b, "; %s were rejected", humanize.Plural(at.rejected, s.Noun))
	}
	if at.unknown > 0 {
		twice := s.name(at.uncertain.first)
		if at.uncertain.first != at.uncertain.last {
			twice += " to " + s.name(at.uncertain.last)
		}
		fmt.Fprintf(&b, "; %s may or may not be stored, so %s can arrive twice",
			humanize.Plural(at.unknown, s.Noun), twice)
	}
	if s.records.Load() == 0 && s.rejected == 0 {
		return b.String() // The same command continues.
	}
	b.WriteString("; to continue, ")
	if at.rejected > 0 && s.rejects == nil {
		b.WriteString("fix the cause or add --rejects FILE, and ")
	}
	b.WriteString("send the same input ")
	if s.readsPipe() {
		b.WriteString("in the same order ")
	}
	return b.String() + "with --resume " + at.left.String()
}

func (s *Sender) readsPipe() bool {
	f, ok := s.c.App.Reader.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

func (s *Sender) noteRejects(result map[string]any) {
	if s.c.IsSet("rejects") {
		result["rejected"] = s.rejected
	}
	if s.rejected > 0 {
		base.Notef(s.c, "warning: %s rejected; see %s", humanize.Plural(s.rejected, s.Noun), s.c.String("rejects"))
	}
}

// printJSON prints a result. After a line for each record, the result is one line too.
func (s *Sender) printJSON(result map[string]any) error {
	if s.OnStored != nil {
		return json.NewEncoder(s.c.App.Writer).Encode(result)
	}
	return base.PrintJSON(s.c.App.Writer, result)
}

// showProgress prints the progress every second on a terminal, after the first two. The returned function stops it.
func (s *Sender) showProgress() func() {
	app := s.c.App
	if !base.IsTerminal(app.ErrWriter) || base.IsTerminal(app.Reader) || s.c.Bool("quiet") || s.OnStored != nil {
		return func() {}
	}
	done, stopped, w := make(chan struct{}), make(chan struct{}), base.Unescaped(app.ErrWriter)
	go func() {
		defer close(stopped)
		start, tick := time.Now(), time.NewTicker(time.Second)
		defer tick.Stop()
		shown := false
		for {
			select {
			case <-tick.C:
				if elapsed := time.Since(start); elapsed >= 2*time.Second {
					n, bytes := s.Stored()
					fmt.Fprintf(w, "\r%d %ss, %s, %.0f %[2]ss/s   ", n, s.Noun, humanize.Bytes(bytes),
						float64(n)/elapsed.Seconds())
					shown = true
				}
			case <-done:
				if shown {
					fmt.Fprintf(w, "\r%s\r", strings.Repeat(" ", 60))
				}
				return
			}
		}
	}()
	return func() { close(done); <-stopped }
}
