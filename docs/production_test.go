package docs

import (
	"strings"
	"testing"
)

// Users search the troubleshooting page for a message, so it must quote the code. The checklist quotes its thresholds.
func TestQuotedMessagesAndThresholdsAreThoseOfTheCode(t *testing.T) {
	code := sources(t, ".go")
	expect := func(name, says, inCode string) {
		t.Helper()
		page, err := Pages.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(page), says) || !strings.Contains(code, inCode) {
			t.Errorf("want %q in docs/%s and %q in the code: correct the page and this test", says, name, inCode)
		}
	}
	for _, message := range []string{
		"a broker advertises the address", "the port is taken", "in use by another balsa process",
		"the data directory belongs to another node id", "is used twice", "no controller is known",
		"needed to bootstrap the cluster are up", "this port is encrypted", "Login was refused",
		"The data disk is nearly full", "is already the Kafka topic", "inequivalent arg", "Starting a group rebalance",
		"Retention deleted records", "The broker is nearly out of memory", "the broker has too little memory",
		"no queue", "no exchange", "unknown delivery tag", "RESOURCE_LOCKED",
	} {
		expect("troubleshooting.md", message, message)
	}
	expect("production.md", "At least 65,536", "productionFiles = 65_536")
	expect("production.md", "At least 256 MiB", "leastMemory = 256 << 20")
	expect("production.md", "within a second", "maxClockOffset = time.Second")
	expect("production.md", "14 more days", "leastValidity = 14 * 24 * time.Hour")
	expect("production.md", "last five minutes", "maxScrapeAge = 5 * time.Minute")
	expect("production.md", "at most 7 days old", "MaxBackupAge = 7 * 24 * time.Hour")
	expect("production.md", "`max.connections` is 12,000", `"12000"`)
}
