package auth

import "time"

// FirstExpiry returns the encrypted listener whose certificate chain expires first, and when. The listener is empty if
// none is encrypted.
func (g *Guard) FirstExpiry() (listener string, expiry time.Time) {
	for _, name := range g.o.Config().EncryptedListeners() {
		c, err := g.credentials(name)
		if err != nil {
			continue // a broker does not start without them
		}
		if end := c.firstEnd(); listener == "" || end.Before(expiry) {
			listener, expiry = name, end
		}
	}
	return listener, expiry
}
