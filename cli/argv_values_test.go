package cli

import (
	"strings"
	"testing"
)

// Numbers are decimal, although urfave reads 010 as 8. A list of numbers becomes several values.
func TestValuesOfFlags(t *testing.T) {
	for line, want := range map[string]string{
		"balsa topic create t -p 010":                   "balsa topic create -p 10 -- t",
		"balsa topic create t --partitions=1_000":       "balsa topic create --partitions=1000 -- t",
		"balsa consume t --count 00000000000000123456":  "balsa consume --count 123456 -- t",
		"balsa consume t -p 0,3":                        "balsa consume -p 0 -p 3 -- t",
		"balsa consume t -p 1 --partition 2":            "balsa consume -p 1 -p 2 -- t",
		"balsa consume t --timeout 1d":                  "balsa consume --timeout 24h0m0s -- t",
		"balsa bench consume --fetch-bytes 200MB":       "balsa bench consume --fetch-bytes 200000000",
		"balsa topic create t -c cleanup.policy=a,b":    "balsa topic create -c cleanup.policy=a,b -- t",
		"balsa partition transfer-leader t:1 --to 0010": "balsa partition transfer-leader --to 10 -- t:1",
	} {
		if got, err := normalizeArgs(testApp(), strings.Fields(line)); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s\n got %q, %v\nwant %s", line, strings.Join(got, " "), err, want)
		}
	}
}
