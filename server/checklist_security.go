package server

import (
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/service/auth"
)

// leastValidity is the time before the expiry of a certificate at which the alert BalsaCertificateEnds fires.
const leastValidity = 14 * 24 * time.Hour

// securityChecks tests the items of docs/production.md on security. Ports that only this machine can reach are exempt.
func securityChecks(b *config.Broker) map[string]api.Check {
	return map[string]api.Check{
		"client-security":  checkClientSecurity(b),
		"acls":             checkACLs(b),
		"cluster-security": checkClusterSecurity(b.ClusterSecurity()),
		"http-security":    checkHTTPSecurity(b),
		"certificates":     checkCertificates(auth.FirstExpiryInFiles(b)),
	}
}

func checkClientSecurity(b *config.Broker) api.Check {
	var exposed []string
	for _, l := range b.ClientListeners() {
		encrypted, _ := b.Protocol(l.Name)
		if (!encrypted || b.IsOpen(l)) && !hostaddr.IsLoopback(l.Address) {
			exposed = append(exposed, l.Address)
		}
	}
	if len(exposed) > 0 {
		return api.Failed("clients can connect without TLS or without authentication at "+strings.Join(exposed, ", "),
			"use SASL_SSL, or SSL with ssl.client.auth=required")
	}
	return api.Passed("no Kafka, AMQP or RocketMQ listener serves other machines without TLS and authentication")
}

func checkACLs(b *config.Broker) api.Check {
	switch on, dryRun := b.Authorizer(); {
	case !on:
		return api.Failed("a client whom no allow rule names may do everything that no rule denies",
			"run balsa cluster close, or set authorizer.class.name")
	case dryRun:
		return api.Failed("denials are only logged", "set balsa.authorizer.dry.run=false")
	case b.AllowWithoutACL():
		return api.Failed("everyone may use a resource that has no ACL", "remove allow.everyone.if.no.acl.found")
	case !b.RestrictsAnonymous() && slices.ContainsFunc(b.ClientListeners(), b.IsOpen):
		return api.Failed("clients that do not authenticate need no allow rule",
			"run balsa cluster close, or set authorizer.class.name")
	case slices.Contains(b.SuperUsers(), auth.Anonymous):
		return api.Failed("clients that do not authenticate are super users",
			"remove "+auth.Anonymous+" from super.users")
	}
	return api.Passed("ACLs are enforced")
}

func checkClusterSecurity(step string) api.Check {
	if step != api.SecurityRequire {
		return api.Failed("anyone who reaches the cluster port can act as a broker, with balsa.cluster.security="+step,
			"use --secure, or run balsa cluster close; with your own certificates, set it to accept, send and require")
	}
	return api.Passed("brokers require TLS and the gossip key from each other")
}

func checkHTTPSecurity(b *config.Broker) api.Check {
	encrypted, login := b.HTTPSecurity()
	for _, address := range []string{b.HTTPListen(), b.SchemaListen()} {
		if address != "" && !hostaddr.IsLoopback(address) && (!encrypted || !login) {
			return api.Failed("HTTP is served without TLS or without authentication at "+address,
				"set balsa.http.security=login")
		}
	}
	return api.Passed("no HTTP port serves other machines without TLS and authentication")
}

func checkCertificates(expiry time.Time, err error) api.Check {
	says := "the first certificate expires on " + expiry.UTC().Format(time.DateOnly)
	switch {
	case err != nil:
		return api.Unknown(err.Error())
	case expiry.IsZero():
		return api.Passed("no listener has a certificate that must be renewed by hand")
	case time.Until(expiry) < leastValidity:
		return api.Failed(says, "replace it; the broker needs no restart")
	}
	return api.Passed(says)
}
