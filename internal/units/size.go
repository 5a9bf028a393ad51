package units

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// MaxSize is the largest size that Size reads.
const MaxSize = 1 << 62

var sizePattern = regexp.MustCompile(`^([0-9][0-9_]*(?:\.[0-9]*)?(?:[eE]\+?[0-9]+)?|\.[0-9]+) *([A-Za-z]*)$`)

var sizeUnits = map[string]float64{
	"": 1, "B": 1, "BYTE": 1, "BYTES": 1,
	"K": 1 << 10, "KI": 1 << 10, "KIB": 1 << 10, "KB": 1e3,
	"M": 1 << 20, "MI": 1 << 20, "MIB": 1 << 20, "MB": 1e6,
	"G": 1 << 30, "GI": 1 << 30, "GIB": 1 << 30, "GB": 1e9,
	"T": 1 << 40, "TI": 1 << 40, "TIB": 1 << 40, "TB": 1e12,
}

// Size parses a number of bytes: 1048576, 50MB, 512MiB, 1.5 GB. The units K, Ki, KiB, M and so on are powers of 1024.
// KB, MB, GB and TB are powers of 1000. Units are case-insensitive.
func Size(s string) (int64, error) {
	parts := sizePattern.FindStringSubmatch(strings.TrimSpace(s))
	if parts == nil {
		return 0, fmt.Errorf("%q is not a size such as 512MiB or 1.5GB", s)
	}
	unit, known := sizeUnits[strings.ToUpper(parts[2])]
	if !known {
		return 0, fmt.Errorf("%q is not a size: the units are KB, MB, GB and TB (powers of 1000), KiB, MiB, GiB and TiB (of 1024)", s)
	}
	digits := strings.ReplaceAll(parts[1], "_", "")
	if n, err := strconv.ParseInt(digits, 10, 64); err == nil && n <= MaxSize/int64(unit) {
		return n * int64(unit), nil // integer arithmetic is exact; a float64 would round
	}
	n, err := strconv.ParseFloat(digits, 64)
	if n *= unit; err != nil || n > MaxSize {
		return 0, fmt.Errorf("%q is too large for a size", s)
	}
	return int64(n), nil
}
