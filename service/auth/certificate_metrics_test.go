package auth

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The metric reports when the current certificates expire, including after a rotation.
func TestCertificateMetrics(t *testing.T) {
	dir, ca := t.TempDir(), authority(t)
	pub, _ := ca.PEM()
	g, _ := encrypted(t, map[string]string{
		"ssl.keystore.location":   write(t, dir, "store.pem", issue(t, ca, "first", time.Hour)),
		"ssl.truststore.location": write(t, dir, "ca.crt", pub),
	})
	r := prometheus.NewRegistry()
	r.MustRegister(expiryCollector{g})
	ends := func() map[string]float64 {
		t.Helper()
		families, err := r.Gather()
		if err != nil || len(families) != 1 {
			t.Fatal(families, err)
		}
		out := map[string]float64{}
		for _, m := range families[0].Metric {
			out[m.Label[0].GetValue()] = m.Gauge.GetValue()
		}
		return out
	}
	before := ends()
	if before["truststore"] != float64(ca.Certificate.NotAfter.Unix()) {
		t.Error(before)
	}
	write(t, dir, "store.pem", issue(t, ca, "second", 101*time.Hour))
	g.compareCertificates()
	if later := ends()["keystore"] - before["keystore"]; later < 99*3600 || later > 101*3600 {
		t.Errorf("the new certificate ends %v seconds later", later)
	}
}
