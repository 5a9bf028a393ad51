package auth

import "time"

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
