package base

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/neterr"
)

var errNoResponse = errors.New("no response")

// contacts records which addresses have responded to a command. It is safe for concurrent use.
type contacts struct {
	mu       sync.Mutex
	failures map[string]error // the value is nil once the address has responded
}

// record notes the outcome of a connection. A response is final, and errNoResponse replaces no other error.
func (c *contacts) record(address string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last, known := c.failures[address]; known && (last == nil || errors.Is(err, errNoResponse)) {
		return
	}
	if c.failures == nil {
		c.failures = map[string]error{}
	}
	c.failures[address] = err
}

// AdvertisedAddressHint names an advertised address that never responded to a command which has failed with err. Such
// an address is the usual mistake with containers and NAT. It returns "" if there is none, or if err has another cause.
func AdvertisedAddressHint(app *cli.App, err error) string {
	a := app.Metadata[connectorKey].(*connectorCache).connector
	if a == nil {
		return ""
	}
	code := ExitCode(err)
	a.contacts.mu.Lock()
	defer a.contacts.mu.Unlock()
	for _, address := range SortedKeys(a.contacts.failures) {
		cause := a.contacts.failures[address]
		if cause == nil || slices.Contains(a.seeds, address) {
			continue
		}
		// After another kind of failure, a connection without a response may simply have been opened just before.
		if code == ExitUnreachable || (code == ExitFailed || code == ExitUnhealthy) && !errors.Is(cause, errNoResponse) {
			return fmt.Sprintf("a broker advertises the address %s, which cannot be reached from here (%v); if that "+
				"broker is running, correct its advertised.listeners (--kafka-advertise)", address, neterr.Cause(cause))
		}
	}
	return ""
}
