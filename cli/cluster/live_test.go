package cluster

import (
	"strings"
	"testing"
)

func TestRedrawingFitsTheTerminal(t *testing.T) {
	var screen strings.Builder
	v := &liveView{w: &screen}
	v.draw(strings.Repeat("\a"+strings.Repeat("x", 200)+"\n", 30))
	v.draw("done")
	want := strings.Repeat(`\u0007`+strings.Repeat("x", 73)+"\n", 22) + "... and 8 more\n\r\x1b[23A\x1b[Jdone\n"
	if screen.String() != want {
		t.Errorf("%q", screen.String())
	}
}
