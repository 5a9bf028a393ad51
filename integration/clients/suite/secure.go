package main

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/integration/harness"
)

// kgoListeners are the brokers' listeners. Most of kgo's tests connect over TLS with a client certificate, and the
// SCRAM tests use a listener without TLS. In both cases the user is kgo.
var kgoListeners = []string{"SSL", "SASL_PLAINTEXT", "SASL_SSL", "PLAINTEXT"}

const kgoPassword = "the password of kgo"

// kgoRights are the ACLs that the suite needs, as arguments of `balsa acl allow`. The tests create and delete topics
// and groups with arbitrary names, produce, consume and use transactions. Each of these permissions implies Describe.
// The user kgo has no permission on the cluster, and may change only the settings of groups.
var kgoRights = [][]string{
	{"kgo", "create,delete,write,read", "--topic", "*"},
	{"kgo", "read,delete,alter-configs", "--group", "*"},
	{"kgo", "write", "--transactional-id", "*"},
	// The anonymous user runs the tests that cannot use TLS, and reads the metrics.
	{"ANONYMOUS", "create,delete,write", "--topic", "*"},
	{"ANONYMOUS", "describe", "--cluster"},
}

func secure(ctx context.Context, o *harness.Options) error {
	o.Listeners = kgoListeners
	o.Set = append([]string{"listener.name.ssl.ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/"}, o.Set...)
	// TestShareGroupETL expects that no record reaches the delivery limit. However, some of its consumers release every
	// record, or close with prefetched records. Occasionally this happens to one record five times in a row, which is
	// the default limit.
	o.Set = append([]string{"group.share.delivery.count.limit=10"}, o.Set...)
	return o.Secure(ctx, "kgo")
}

// allowKgo creates the suite's user and its ACLs.
func allowKgo(ctx context.Context, c *harness.Cluster) error {
	if _, err := c.AsAdmin(ctx, kgoPassword, "user", "create", "kgo", "--password-file", "-"); err != nil {
		return err
	}
	for _, rule := range kgoRights {
		if _, err := c.AsAdmin(ctx, "", append([]string{"acl", "allow"}, rule...)...); err != nil {
			return err
		}
	}
	return nil
}

func kgoSecured(c *harness.Cluster, o options) []string {
	certificate := filepath.Join(c.SecureDir(), "kgo.pem")
	return append(kgoCommon(o),
		"KGO_SEEDS="+strings.Join(c.Bootstrap(), ","),
		"KGO_TEST_TLS=ca:"+filepath.Join(c.SecureDir(), "ca.crt")+",cert:"+certificate+",key:"+certificate,
		"KGO_TEST_SCRAM=kgo:"+kgoPassword,
		"KGO_TEST_SCRAM_SEEDS="+strings.Join(c.Addresses("SASL_PLAINTEXT"), ","),
	)
}

func kgoPlain(c *harness.Cluster, o options) []string {
	return append(kgoCommon(o), "KGO_SEEDS="+strings.Join(c.Addresses("PLAINTEXT"), ","))
}

func kgoCommon(o options) []string {
	return []string{"KGO_TEST_RF=" + strconv.Itoa(o.replicas), "KGO_TEST_RECORDS=" + strconv.Itoa(o.records), "KGO_LOG_LEVEL=none"}
}
