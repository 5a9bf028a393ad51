package recordio

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/units"
)

// Position is a point in every partition of a topic, as given in --from, --until or --before.
type Position struct {
	Kind  PositionKind
	Value int64
}

// PositionKind says how to interpret the Value of a Position.
type PositionKind byte

// The kinds of positions.
const (
	AtStart PositionKind = iota + 1
	AtEnd
	AtOffset
	AtLast // Value is a number of records before the end
	AtTime // Value is a Unix time in milliseconds
)

func parsePosition(s string, now time.Time) (Position, error) {
	switch s {
	case "start", "oldest", "beginning", "earliest":
		return Position{Kind: AtStart}, nil
	case "end", "newest", "latest":
		return Position{Kind: AtEnd}, nil
	}
	when, marked := strings.CutPrefix(s, "@")
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && !marked {
		if n < 0 {
			return Position{AtLast, -max(n, -math.MaxInt64)}, nil
		}
		return Position{AtOffset, n}, nil
	}
	at, err := units.Moment(when, now)
	// Without @, a number is never a time.
	if _, number := strconv.ParseFloat(s, 64); !marked && (err != nil || number == nil) {
		return Position{}, fmt.Errorf("expected start, end, an offset, -N or @TIME, not %q", s)
	}
	return Position{AtTime, at.UnixMilli()}, err
}

// ReadPosition parses a flag that holds a Position. If the position is a time, it prints the parsed time on standard
// error, as base.ReadTime does.
func ReadPosition(c *cli.Context, flag string) (Position, error) {
	now := time.Now()
	at, err := parsePosition(c.String(flag), now)
	if err != nil {
		return at, base.Usagef("--%s: %v", flag, err)
	}
	if at.Kind == AtTime {
		base.EchoTime(c, flag, time.UnixMilli(at.Value), now)
	}
	return at, nil
}
