package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/units"
)

// position is a position in every partition: the value of --from or --until.
type position struct {
	kind  byte // 's'tart, 'e'nd, 'o'ffset, 'l'ast, 't'ime
	value int64
}

func parsePosition(s string, now time.Time) (position, error) {
	switch s {
	case "start", "oldest", "beginning", "earliest":
		return position{kind: 's'}, nil
	case "end", "newest", "latest":
		return position{kind: 'e'}, nil
	}
	when, marked := strings.CutPrefix(s, "@")
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && !marked {
		if n < 0 {
			return position{'l', -n}, nil
		}
		return position{'o', n}, nil
	}
	at, err := units.Moment(when, now)
	if _, number := strconv.ParseFloat(s, 64); !marked && (err != nil || number == nil) { // a number is a time only behind @
		return position{}, fmt.Errorf("it is start, end, an offset, -N or @TIME, not %q", s)
	}
	return position{'t', at.UnixMilli()}, err
}

// readPosition reads a flag that is a position in every partition. It prints a time on standard error as it was understood.
func readPosition(c *cli.Context, flag string) (position, error) {
	now := time.Now()
	at, err := parsePosition(c.String(flag), now)
	if err != nil {
		return at, usagef("--%s: %v", flag, err)
	}
	if at.kind == 't' {
		echoTime(c, flag, time.UnixMilli(at.value), now)
	}
	return at, nil
}
