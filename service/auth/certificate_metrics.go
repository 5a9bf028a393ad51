package auth

import (
	"crypto/x509"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var certificateExpiry = prometheus.NewDesc("balsa_certificate_expiry_timestamp_seconds",
	"When a listener's certificates expire, in Unix time. For a key store, this is the earliest expiry of its certificates. For a trust store, it is the latest.",
	[]string{"listener", "file"}, nil)

// expiryCollector exports the expiry times of a guard's certificates.
type expiryCollector struct{ g *Guard }

// Describe implements prometheus.Collector.
func (expiryCollector) Describe(out chan<- *prometheus.Desc) { out <- certificateExpiry }

// Collect implements prometheus.Collector. During a CA rotation the trust store has several certificates and is usable
// until the last of them expires, so that expiry is reported.
func (e expiryCollector) Collect(out chan<- prometheus.Metric) {
	g := e.g
	for _, listener := range g.o.Config().EncryptedListeners() {
		c, err := g.credentials(listener)
		if err != nil {
			continue // cannot happen once the broker has started
		}
		end := func(file string, at time.Time) {
			out <- prometheus.MustNewConstMetric(certificateExpiry, prometheus.GaugeValue, float64(at.Unix()), listener, file)
		}
		end("keystore", c.firstExpiry())
		if len(c.authorities) > 0 {
			end("truststore", lastExpiry(c.authorities))
		}
	}
}

// firstExpiry returns the earliest expiry in the certificate chain. After that time, clients reject the chain. The
// chain includes its root if the trust store has it.
func (c *credentials) firstExpiry() time.Time {
	first, last := c.pair.Leaf.NotAfter, c.pair.Leaf
	include := func(signer *x509.Certificate) {
		last = signer
		if signer.NotAfter.Before(first) {
			first = signer.NotAfter
		}
	}
	for _, der := range c.pair.Certificate[1:] {
		if signer, err := x509.ParseCertificate(der); err == nil {
			include(signer)
		}
	}
	if root := issuerOf(last, c.authorities); root != nil {
		include(root)
	}
	return first
}

func lastExpiry(list []*x509.Certificate) time.Time {
	return slices.MaxFunc(list, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}
