package main

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/integration/harness"
)

// kgo's tests connect by TLS, and show a certificate. Those of SCRAM log in by a listener without TLS. Both are the user kgo.
var kgoListeners = []string{"SSL", "SASL_PLAINTEXT", "SASL_SSL", "PLAINTEXT"}

const kgoPassword = "the password of kgo"

// kgoRights are the arguments of `balsa acl allow` for all that the suite does: a program that makes and deletes topics and groups of any name, writes, reads,
// and uses transactions. Describe comes with each of them. Nothing on the cluster is among them, and only the settings of groups.
var kgoRights = [][]string{
	{"kgo", "create,delete,write,read", "--topic", "*"},
	{"kgo", "read,delete,alter-configs", "--group", "*"},
	{"kgo", "write", "--transactional-id", "*"},
	// Of the suite itself: the tests that run apart, and the metrics.
	{"ANONYMOUS", "create,delete,write", "--topic", "*"},
	{"ANONYMOUS", "describe", "--cluster"},
}

func secure(ctx context.Context, o *harness.Options) error {
	o.Listeners = kgoListeners
	o.Set = append([]string{"listener.name.ssl.ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/"}, o.Set...)
	// TestShareGroupETL expects that no record is given up, while some of its consumers release all that they get, or close with what they
	// have fetched ahead. Now and then five of them in a row meet the same record, which is the default limit.
	o.Set = append([]string{"group.share.delivery.count.limit=10"}, o.Set...)
	return o.Secure(ctx, "kgo")
}

// allowKgo creates the suite's user and gives it its rights.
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
