// Package sender sends an input to a broker for balsa produce and balsa publish, and keeps track of the outcome of
// every record, so that a command that stops can say how to continue. docs/design/cli.md has the design.
package sender

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Help describes Flags in the help of a command.
const Help = `If the command stops early, it says what is stored, and which --resume continues with the same input.
With --rejects, it appends each rejected line and the reason to a file, as JSON, and continues.`

// Flags returns the flags that New reads.
func Flags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "resume", Usage: "continue at this `LINE`; 7,9-11,50 also sends four earlier lines"},
		&cli.StringFlag{Name: "rejects", Usage: "append rejected input to this `FILE`, and continue"},
	}
}

// Options describes a command to a Sender.
type Options struct {
	Noun        string   // "record" or "message"
	Verb        string   // what the protocol calls a stored record, such as "acknowledged"
	Unconfirmed bool     // The sink reports records as stored when it has sent them.
	Files       []string // the FILE arguments, which take the place of lines
	// OnStored receives the stored items in the order of the input. It may be nil.
	OnStored func([]recordio.Item) error
}

// Sender sends one input. It is not safe for concurrent use.
type Sender struct {
	Options
	c       *cli.Context
	timeout time.Duration
	wanted  selection
	rejects *rejectFile // nil without --rejects
	kinds   acceptedKinds

	records, bytes atomic.Int64 // what is stored; the progress display reads them
	rejected       int          // the number of records that were written to s.rejects
	standing       standing
}

// entry is an item with what became of it.
type entry struct {
	recordio.Item
	Result
	afterGap bool // --resume leaves out the preceding item
}

func (e *entry) hasKey() bool { return e.Record != nil && e.Record.Key != nil }

func (e *entry) sharesKeyWith(other *entry) bool {
	return e.hasKey() && other.hasKey() && bytes.Equal(e.Record.Key, other.Record.Key)
}

// New checks the flags.
func New(c *cli.Context, o Options) (*Sender, error) {
	s := &Sender{Options: o, c: c, timeout: c.Duration("timeout"), wanted: everything}
	if o.Unconfirmed {
		s.Verb = "sent"
	}
	var err error
	if c.IsSet("resume") {
		s.wanted, err = parseSelection(c.String("resume"))
	}
	s.standing.left = s.wanted
	return s, base.AsUsage("--resume", err)
}

// Stored returns the number of stored records, and the size of their keys and values.
func (s *Sender) Stored() (records, size int64) { return s.records.Load(), s.bytes.Load() }

// Run sends the input, and returns the reason why it stopped before the end. Stopped adds the advice.
func (s *Sender) Run(source recordio.Source, sink Sink) (err error) {
	if s.c.IsSet("rejects") {
		if s.rejects, err = openRejects(s.c, source, s.Files); err != nil {
			return err
		}
		defer s.rejects.close()
	}
	defer s.showProgress()()
	in := s.c.App.Reader
	if len(s.Files) > 0 && !slices.Contains(s.Files, "-") {
		in = strings.NewReader("") // Standard input may belong to a loop in the calling script.
	}
	reading, stopReading := context.WithCancel(s.c.Context)
	defer stopReading()
	sending, stopSending := context.WithCancelCause(context.WithoutCancel(reading))
	defer stopSending(nil)
	context.AfterFunc(reading, func() {
		_ = retry.Sleep(sending, base.InterruptWait)
		stopSending(context.Cause(reading))
	})
	input := newReadAhead(s.wanted, newPace(s.c.Float64("rate")), s.name)
	go input.run(reading, source, in)
	for {
		window, end := input.take(reading)
		stop := s.sendWindow(sending, sink, window)
		if err := errors.Join(stop, s.account(window)); err != nil {
			return err
		}
		if errors.Is(end, io.EOF) {
			if note := source.Warning(); note != "" {
				base.Notef(s.c, "%s", note)
			}
			return nil
		}
		if end != nil {
			return end
		}
	}
}

// sendWindow sends entries in rounds, and sets their results. It returns the reason to stop, if there is one.
//
// A broker rejects whole batches, so their records are sent again in smaller rounds, until the rejected one is alone.
// Other partitions may have stored later records by then. The gaps before those are filled even if the command is about
// to stop, which keeps the list for --resume short.
func (s *Sender) sendWindow(ctx context.Context, sink Sink, window []entry) (stop error) {
	todo := make([]*entry, len(window))
	for i := range window {
		todo[i] = &window[i]
	}
	var lastStored recordio.Place
	for limit := len(todo); len(todo) > 0; {
		// A command that is about to stop only fills gaps.
		stop = cmp.Or(stop, context.Cause(s.c.Context))
		for stop != nil && len(todo) > 0 && lastStored.Before(todo[len(todo)-1].At) {
			todo = todo[:len(todo)-1]
		}
		if len(todo) == 0 || ctx.Err() != nil {
			return cmp.Or(stop, context.Cause(ctx))
		}

		// Send a round, and sort its entries by their outcomes.
		round := s.sendRound(ctx, sink, todo[:min(limit, len(todo))])
		var again, rejected []*entry
		var failure error
		for _, e := range round {
			switch {
			case e.Outcome == Stored && lastStored.Before(e.At):
				lastStored = e.At
			case e.Outcome == BatchRejected:
				again = append(again, e)
			case e.Outcome == Rejected && s.rejects == nil:
				rejected = append(rejected, e)
			case e.Outcome == NotStored, e.Outcome == Unknown:
				failure = cmp.Or(failure, e.Err)
			}
		}
		if stop == nil && len(rejected) > 0 {
			stop = fmt.Errorf("%s: %w", s.name(rejected[0].At), rejected[0].Err)
		}
		if failure != nil {
			return cmp.Or(stop, failure)
		}

		// The next round begins with the rejected batches.
		limit = min(2*limit, len(window))
		if len(again) > 0 {
			limit = max(1, len(again)/4)
		}
		todo = todo[len(round)-len(again):]
		copy(todo, again)

		// The user may fix a rejected record and resume. The later records of its key must not be stored before it.
		for _, e := range rejected {
			todo = slices.DeleteFunc(todo, e.sharesKeyWith)
		}
	}
	return stop
}

// sendRound sends a prefix of the entries, and returns it. A record that is likely to be rejected is sent alone, so that
// nothing after it is stored.
func (s *Sender) sendRound(ctx context.Context, sink Sink, entries []*entry) []*entry {
	if first := entries[0]; first.Invalid != nil {
		first.Result = Result{Rejected, first.Invalid}
		return entries[:1]
	}
	alone := slices.IndexFunc(entries, func(e *entry) bool {
		return e.Invalid != nil || !s.kinds.include(e.Record) || sink.Doubtful(e.Record)
	})
	if alone >= 0 {
		entries = entries[:max(alone, 1)]
	}
	records := make([]*kgo.Record, len(entries))
	for i, e := range entries {
		records[i] = e.Record
	}
	for i, result := range Round(ctx, sink, records, s.timeout) {
		entries[i].Result = result
	}
	if alone == 0 && entries[0].Outcome == Stored {
		s.kinds.add(records[0])
	}
	return entries
}

// account counts the results of a window, writes its rejected entries, and updates s.standing.
func (s *Sender) account(window []entry) (err error) {
	var stored []recordio.Item
	var rejected []entry
	var records, size int
	from, to := uncertainRange(window)
	for i, e := range window {
		switch {
		case e.Outcome == Stored:
			records++
			size += len(e.Record.Key) + len(e.Record.Value)
			if s.OnStored != nil {
				stored = append(stored, e.Item)
			}
		case e.Outcome == Rejected && (i < from || i >= to): // The others will be sent again.
			rejected = append(rejected, e)
		}
	}
	s.records.Add(int64(records))
	s.bytes.Add(int64(size))
	saved := s.rejects != nil
	if saved && len(rejected) > 0 {
		err = s.rejects.write(rejected)
		saved = err == nil
	}
	if saved {
		s.rejected += len(rejected)
	}
	s.standing.advance(window, saved)
	if len(stored) > 0 {
		err = errors.Join(err, s.OnStored(stored))
	}
	return err
}

// Wants reports whether the item at a place is sent, or left out by --resume.
func (s *Sender) Wants(at recordio.Place) bool { return s.wanted.has(at) }
