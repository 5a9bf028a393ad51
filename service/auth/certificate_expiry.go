package auth

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
)

// FirstExpiryInFiles reads the key stores and trust stores of all TLS listeners, and returns when the first
// of them becomes unusable. The time is zero if no listener uses TLS.
func FirstExpiryInFiles(b *config.Broker) (time.Time, error) {
	var ends []time.Time
	for _, listener := range b.EncryptedListeners() {
		if !b.TLS(listener).HasKeyStore() {
			continue // the broker renews this certificate itself
		}
		c, err := readCredentials(b, listener, nil)
		if err != nil {
			return time.Time{}, err
		}
		ends = append(ends, c.firstExpiry())
		if len(c.authorities) > 0 {
			ends = append(ends, lastExpiry(c.authorities))
		}
	}
	if len(ends) == 0 {
		return time.Time{}, nil
	}
	return slices.MinFunc(ends, time.Time.Compare), nil
}

// FirstExpiry returns the TLS listener whose certificate chain expires first, and the expiry time. The name is empty if
// no listener uses TLS.
func (g *Guard) FirstExpiry() (listener string, expiry time.Time) {
	for _, name := range g.o.Config().EncryptedListeners() {
		c, err := g.credentials(name)
		if err != nil {
			continue // cannot happen once the broker has started
		}
		if end := c.firstExpiry(); listener == "" || end.Before(expiry) {
			listener, expiry = name, end
		}
	}
	return listener, expiry
}
