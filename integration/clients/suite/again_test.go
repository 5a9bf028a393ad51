package main

import "testing"

func TestOnlyListedTestsOfAMQP091RunAgainAndOnlyAfterATimeout(t *testing.T) {
	s := suites["amqp091"]
	for _, c := range []struct {
		test, printed string
		again         bool
	}{
		{"TestCorruptedMessageIssue7", "integration_test.go:1: Timeout on recv", true},
		{"TestIntegrationConfirm", "integration_test.go:1: no ack was received within 200ms", true},
		{"TestCorruptedMessageIssue7", "integration_test.go:1: Message has bad CRC", false},
		{"TestIntegrationOpenClose", "integration_test.go:1: Timeout on Close", false},
	} {
		r := result{failed: []string{c.test}, printed: map[string]string{c.test: c.printed}}
		if again := r.again(s.hasty, s.timedOut) != nil; again != c.again {
			t.Errorf("%s after %q: again is %v", c.test, c.printed, again)
		}
	}
}
