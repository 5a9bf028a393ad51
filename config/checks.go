package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// kafkaError is a validation error in Kafka's exact wording, which its users recognize.
type kafkaError string

func (w kafkaError) Error() string { return string(w) }

// Each of the following functions returns a validator and its description for the documentation.

func atLeast(n int64) (func(string) error, string) { return between(n, math.MaxInt64) }

func between(lo, hi int64) (func(string) error, string) {
	words := fmt.Sprintf("[%d,...,%d]", lo, hi)
	if hi == math.MaxInt64 {
		words = fmt.Sprintf("[%d,...]", lo)
	}
	return func(v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		switch {
		case err != nil:
			return err
		case n < lo:
			return kafkaError(fmt.Sprintf("Value must be at least %d", lo))
		case n > hi:
			return kafkaError(fmt.Sprintf("Value must be no more than %d", hi))
		}
		return nil
	}, words
}

// orForever accepts a time of at least 1, or -1 for no limit. 0 would make everything expire immediately.
func orForever() (func(string) error, string) {
	return func(v string) error {
		if n, err := strconv.ParseInt(v, 10, 64); err != nil || n < -1 || n == 0 {
			return kafkaError("Value must be -1 (no limit) or at least 1")
		}
		return nil
	}, "-1 or [1,...]"
}

// shareReset checks share.auto.offset.reset.
func shareReset() (func(string) error, string) {
	return func(v string) error {
		if _, ok := resetAge(v); !ok && v != "latest" && v != "earliest" {
			return kafkaError("String must be one of: latest, earliest, by_duration:PnDTnHnMn.nS")
		}
		return nil
	}, "[latest, earliest, by_duration:PnDTnHnMn.nS]"
}

func ratio() (func(string) error, string) {
	return func(v string) error {
		if f, err := strconv.ParseFloat(v, 64); err != nil || f < 0 || f > 1 {
			return kafkaError("Value must be between 0 and 1")
		}
		return nil
	}, "[0,...,1]"
}

// positive accepts any floating-point number above 0.
func positive() (func(string) error, string) {
	return func(v string) error {
		if f, err := strconv.ParseFloat(v, 64); err != nil || f <= 0 {
			return kafkaError("Value must be above 0")
		}
		return nil
	}, "(0,...]"
}

// inAnyCase makes a validator case-insensitive.
func inAnyCase(check func(string) error, words string) (func(string) error, string) {
	return func(v string) error { return check(strings.ToLower(v)) }, words + ", in any case"
}

func oneOf(of ...string) (func(string) error, string) {
	words := "[" + strings.Join(of, ", ") + "]"
	return func(v string) error {
		if !slices.Contains(of, v) {
			return kafkaError(fmt.Sprintf("String must be one of: %s", strings.Join(of, ", ")))
		}
		return nil
	}, words
}

func replicationFactor() (func(string) error, string) {
	return func(v string) error {
		if n, err := strconv.Atoi(v); err != nil || n == 0 || n < -1 || n > 32767 {
			return kafkaError("Value must be -1 or at least 1")
		}
		return nil
	}, "-1 or [1,...,32767]"
}

// throttledReplica reads partition:broker.
func throttledReplica(v string) (partition, broker int32, ok bool) {
	p, b, ok := strings.Cut(v, ":")
	pn, err1 := strconv.ParseUint(p, 10, 31)
	bn, err2 := strconv.ParseUint(b, 10, 31)
	return int32(pn), int32(bn), ok && err1 == nil && err2 == nil
}

func throttled() (func(string) error, string) {
	return func(v string) error {
		if _, _, ok := throttledReplica(v); !ok && v != "*" {
			return kafkaError("must be the literal '*' or a list of replicas in the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],...")
		}
		return nil
	}, "[partitionId:brokerId],... or *"
}

func listener() (func(string) error, string) {
	re := regexp.MustCompile(`^[A-Za-z0-9_-]+://(.*)$`)
	return func(v string) error {
		m := re.FindStringSubmatch(v)
		if m == nil {
			return errors.New("must be NAME://host:port")
		}
		return checkHostPort(m[1])
	}, "NAME://host:port,..."
}

func hostPort() (func(string) error, string) { return checkHostPort, "host:port" }

func checkHostPort(v string) error {
	_, p, err := net.SplitHostPort(v)
	if err != nil {
		return errors.New("must be host:port")
	}
	if n, err := strconv.Atoi(p); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("%q is not a port", p)
	}
	return nil
}

func gzipLevel(v string) error {
	check, _ := between(1, 9)
	return check(v)
}

// oneDirectory rejects a list in log.dirs, which Kafka allows. An existing directory with a comma in its name is
// accepted.
func oneDirectory() (func(string) error, string) {
	return func(v string) error {
		if !strings.Contains(v, ",") {
			return nil
		}
		if st, err := os.Stat(v); err == nil && st.IsDir() {
			return nil
		}
		return errors.New("a broker keeps its data in one directory; to use several disks, join them below the file system (LVM, RAID, ZFS), or run a broker on each")
	}, "one directory"
}

// perAddress parses a value of max.connections.per.ip.overrides, which has the form ADDRESS:NUMBER,...
func perAddress(v string) (map[string]int, error) {
	out := map[string]int{}
	for _, e := range SplitList(v) {
		i := strings.LastIndexByte(e, ':')
		ip := net.ParseIP(strings.Trim(e[:max(i, 0)], "[]"))
		n, err := strconv.ParseInt(e[i+1:], 10, 32)
		if ip == nil || err != nil || n < 0 {
			return nil, errors.New("must be ADDRESS:NUMBER,... with IP addresses")
		}
		out[ip.String()] = int(n)
	}
	return out, nil
}

func addresses() (func(string) error, string) {
	return func(v string) error { _, err := perAddress(v); return err }, "ADDRESS:NUMBER,..."
}
