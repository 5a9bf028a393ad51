package auth

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

// CheckFiles reads the keys and certificates of all listeners, and the OAuth key sets that are files. It returns each problem once.
func CheckFiles(b *config.Broker) (problems []error) {
	add := func(err error) {
		if err != nil && !slices.ContainsFunc(problems, func(other error) bool { return other.Error() == err.Error() }) {
			problems = append(problems, err)
		}
	}
	for _, listener := range b.EncryptedListeners() {
		add(checkListenerFiles(b, listener))
		// readCredentials stops at the first problem, so the trust store and the key store are also read separately.
		_, err := readTruststore(b, listener)
		add(err)
		if certs, key, err := readKeystore(b, listener); err == nil {
			_, err = KeyPair(certs.KeyFile, key.KeyFile)
			add(certs.blame(key.blame(err)))
		}
	}
	for _, listener := range b.OAuthListeners() {
		if o := b.OAuth(listener); strings.HasPrefix(o.Keys, "file:") {
			if _, err := fetchKeys(context.Background(), newKeyClient(httpsOrFile{}), o.Keys); err != nil {
				add(fmt.Errorf("sasl.oauthbearer.jwks.endpoint.url=%s: %w", o.Keys, err))
			}
		}
	}
	return problems
}

// CheckTLSChange returns an error if a listener whose TLS settings differ between two configurations could not use the
// new ones. It reads that listener's files.
func CheckTLSChange(current, next *config.Broker) error {
	for _, listener := range next.EncryptedListeners() {
		if next.TLS(listener) == current.TLS(listener) {
			continue
		}
		if err := next.CheckTLS(listener); err != nil {
			return err
		}
		if err := checkListenerFiles(next, listener); err != nil {
			return err
		}
	}
	return nil
}
