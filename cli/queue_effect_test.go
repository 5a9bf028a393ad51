package cli

import "testing"

func TestCommandsMarkWhatHasNoEffect(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare tasks --argument x-ha-policy=all --argument x-max-length=5")
	c.must("exchange declare bus --argument x-expires=60000")
	c.must("policy set mirror --pattern tasks ha-mode=all message-ttl=1000")
	c.must("queue describe tasks", "no effect: x-ha-policy, ha-mode")
	c.must("exchange list", "x-expires=60000 (no effect: x-expires)")
	c.must("policy list", "(no effect: ha-mode)")
}
