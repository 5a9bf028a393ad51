package cluster

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/balsa-broker/balsa/cli/base"
)

// liveView redraws the last lines of a terminal.
type liveView struct {
	w     io.Writer
	lines int // the height of the last drawing
}

// newLiveView returns nil unless the command prints text on a terminal that can move its cursor.
func newLiveView(c *cli.Context) *liveView {
	if base.JSONOutput(c) || !base.IsTerminal(c.App.Writer) {
		return nil
	}
	if _, isFile := base.Unescaped(c.App.Writer).(*os.File); isFile && os.Getenv("TERM") == "dumb" {
		return nil
	}
	return &liveView{w: c.App.Writer}
}

func (v *liveView) size() (width, height int) {
	if f, ok := base.Unescaped(v.w).(*os.File); ok {
		if width, height, err := term.GetSize(int(f.Fd())); err == nil && width > 1 && height > 2 {
			return width, height
		}
	}
	return base.PageWidth, 24
}

// draw replaces the last drawing. It crops the text, because the cursor cannot return over lines that have wrapped or
// scrolled away.
func (v *liveView) draw(text string) {
	var b strings.Builder
	if v.lines > 0 {
		fmt.Fprintf(&b, "\r\x1b[%dA\x1b[J", v.lines)
	}
	width, height := v.size()
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
	if shown := height - 2; len(lines) > shown+1 {
		lines = append(lines[:shown], fmt.Sprintf("... and %d more", len(lines)-shown))
	}
	for _, line := range lines {
		fmt.Fprintf(&b, "%.*s\n", width-1, base.OneLine(line))
	}
	v.lines = len(lines)
	_, _ = io.WriteString(base.Unescaped(v.w), b.String()) // The moves do not depend on their display.
}

// Write prints below the last drawing, which then stays on the screen.
func (v *liveView) Write(p []byte) (int, error) {
	v.lines = 0
	return v.w.Write(p)
}
