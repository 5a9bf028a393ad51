package cli

import (
	"crypto/tls"
	"net"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/cli/clientconf"
)

// httpOperator reaches the operator's API at an HTTP port: HOST:PORT, or with http:// or https:// before it. Without that it is encrypted if the Kafka
// ports are.
func (a *connector) httpOperator(address string) (operator, error) {
	scheme, host, given := strings.Cut(address, "://")
	if !given {
		scheme, host = "http", address
		if a.tls != nil {
			scheme = "https"
		}
	}
	host = strings.TrimSuffix(host, "/")
	if _, _, err := net.SplitHostPort(host); err != nil || (scheme != "http" && scheme != "https") {
		return operator{}, usagef("--http: %q is not HOST:PORT", address)
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil
	t.DisableKeepAlives = true // as the server does
	o := operator{&http.Client{Transport: t, CheckRedirect: noRedirects}, scheme + "://" + host, a}
	if scheme == "http" {
		return o, nil
	}
	var err error
	if t.TLSClientConfig, err = a.httpTLS(); err != nil {
		return operator{}, usagef("%v", err)
	}
	if a.conf.LogsIn() { // never over http: the password would be seen
		o.http.Transport = authTransport{t, a.conf}
	}
	return o, nil
}

// codeOfStatus is the exit code for a refusal of the HTTP port.
func codeOfStatus(status int) int {
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return exitRefused
	}
	return exitFailed
}

// httpTLS is how to encrypt HTTP, also where the Kafka ports are not encrypted.
func (a *connector) httpTLS() (*tls.Config, error) {
	if a.tls != nil {
		return a.tls.Clone(), nil
	}
	conf := *a.conf
	conf.Protocol = "SSL"
	return conf.TLS()
}

// authTransport logs in with each request.
type authTransport struct {
	http.RoundTripper
	conf *clientconf.Config
}

// RoundTrip implements http.RoundTripper.
func (l authTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if l.conf.Mechanism == "OAUTHBEARER" {
		token, err := l.conf.Token()
		if err != nil {
			return nil, err
		}
		r.Header.Set("Authorization", "Bearer "+token)
	} else {
		r.SetBasicAuth(l.conf.User, l.conf.Password)
	}
	return l.RoundTripper.RoundTrip(r)
}
