//go:build robustness

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestLimitsAreThoseOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations.md")
	testkit.Must(t, err)
	number := []string{"zero", "one", "two", "three", "four", "five", "six", "seven", "eight"}
	for _, want := range []string{
		fmt.Sprintf("accepts writes again within %.0f s", sickWrite.Seconds()),
		fmt.Sprintf("created within %.0f s", sickCreate.Seconds()),
		fmt.Sprintf("up to %.0f s per sync", maxSyncDelay.Seconds()),
		fmt.Sprintf("as long as %d syncs", wakeSyncs),
		fmt.Sprintf("new partition %d more", firstSyncs),
		fmt.Sprintf("up to %d ms in each direction", maxLinkDelay.Milliseconds()),
		fmt.Sprintf("up to %s round trips and %s second", number[wakeRoundTrips], number[int(wakeBase.Seconds())]),
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/operations.md does not say %q", want)
		}
	}
}
