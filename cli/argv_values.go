package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/units"
)

// normalizeValue rewrites the value of a flag for urfave/cli. Numbers are decimal, while urfave would read 010 as 8.
// Durations may have days and weeks, and
// sizes may have units. A list of numbers becomes several values.
func normalizeValue(f cli.Flag, value string) ([]string, error) {
	switch f.(type) {
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag:
		if name := f.Names()[0]; strings.HasSuffix(name, "-bytes") || strings.HasSuffix(name, "-size") {
			if n, err := units.Size(value); err == nil {
				return []string{strconv.FormatInt(n, 10)}, nil
			}
		}
		n, err := decimal(value)
		return []string{n}, err
	case *cli.IntSliceFlag, *cli.Int64SliceFlag:
		var out []string
		for part := range strings.SplitSeq(value, ",") {
			n, err := decimal(part)
			if err != nil {
				return nil, err
			}
			out = append(out, n)
		}
		return out, nil
	case *cli.DurationFlag:
		d, err := units.Duration(value)
		return []string{d.String()}, err
	}
	return []string{value}, nil
}

func decimal(s string) (string, error) {
	n, err := strconv.ParseInt(strings.ReplaceAll(strings.TrimSpace(s), "_", ""), 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return "", fmt.Errorf("%s is too large", s)
	case err != nil:
		return "", fmt.Errorf("%q is not a whole number", s)
	}
	return strconv.FormatInt(n, 10), nil
}
