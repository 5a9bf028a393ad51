package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // switch to the alternate screen and hide the cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
)

// topKeys maps keys to sort orders.
var topKeys = map[byte]string{'i': byIn, 'o': byOut, 'r': byRecords, 'n': byName}

// liveTop shows the load on a terminal until the user presses q or Ctrl-C. It redraws after each sample and each key
// press.
func liveTop(c *cli.Context, m *loadMeter) error {
	in, out := c.App.Reader.(*os.File), base.Unescaped(c.App.Writer).(*os.File)
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return err
	}
	defer func() { _ = term.Restore(int(in.Fd()), before) }()
	_, _ = io.WriteString(out, enterScreen)
	defer func() { _, _ = io.WriteString(out, leaveScreen) }()
	ctx, cancel := context.WithCancel(c.Context)
	defer cancel()
	keys := readKeys(ctx, in)
	looks := sampleLoop(ctx, m)
	order := c.String("sort")
	now := topPage{order: order}
	for {
		select {
		case <-c.Context.Done():
			return context.Cause(c.Context)
		case key := <-keys:
			if key == 'q' || key == 'Q' || key == 3 { // 3 is Ctrl-C, which a raw terminal does not turn into a signal
				return nil
			}
			if o, ok := topKeys[key]; ok {
				now.order = o
			}
		case next := <-looks:
			if now.err = next.err; next.err == nil {
				now.load, now.at = next.load, next.at
			}
		}
		width, height, err := term.GetSize(int(out.Fd()))
		if err != nil {
			width, height = base.PageWidth, 24
		}
		_, _ = io.WriteString(out, now.draw(width, height))
	}
}

// readKeys returns the keys that are typed until ctx ends.
func readKeys(ctx context.Context, in io.Reader) <-chan byte {
	keys := make(chan byte)
	r := base.Interruptible(ctx, in)
	go func() {
		b := make([]byte, 1)
		for {
			if _, err := r.Read(b); err != nil {
				return
			}
			select {
			case keys <- b[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys
}

type measurement struct {
	load *ClusterLoad
	at   time.Time
	err  error
}

// sampleLoop takes a sample at every interval until ctx ends.
func sampleLoop(ctx context.Context, m *loadMeter) <-chan measurement {
	looks := make(chan measurement)
	go func() {
		for {
			l, err := m.sample(ctx)
			select {
			case looks <- measurement{l, time.Now(), err}:
			case <-ctx.Done():
				return
			}
			if retry.Sleep(ctx, m.interval) != nil {
				return
			}
		}
	}()
	return looks
}

// topPage is the state of the screen.
type topPage struct {
	measurement
	order string
}

// draw returns the page, cropped to the size of the terminal.
func (p *topPage) draw(width, height int) string {
	var b bytes.Buffer
	if p.load != nil {
		fmt.Fprintf(&b, "balsa top  %s  sorted by %s (i in, o out, r records, n name)  q quits\n\n",
			p.at.Format(time.TimeOnly), p.order)
		p.load.sort(p.order)
		_ = printLoad(&b, p.load, max(1, height-3)) // a buffer cannot fail
	}
	if p.err != nil {
		fmt.Fprintf(&b, "no answer: %v\n", p.err)
	}
	lines := strings.Split(strings.TrimRight(string(base.AppendEscaped(nil, b.Bytes())), "\n"), "\n")
	for i, line := range lines {
		if r := []rune(line); len(r) > width {
			lines[i] = string(r[:width])
		}
	}
	return clearScreen + strings.Join(lines[:min(len(lines), height)], "\r\n")
}
