package clitest

import (
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestPolicyCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs jobs-eu mails")
	c.must("policy set short --pattern ^jobs max-length=10 --dry-run", "short: would be set; it would apply to 2 queues: jobs, jobs-eu")
	c.must("policy list -o json", "[]")
	c.must("policy set short --pattern ^jobs x-max-length=10 overflow=reject-publish", "short: created; it applies to 2 queues: jobs, jobs-eu")
	c.must(`policy set eu --pattern eu --priority 5 {"message-ttl":3600000000}`, "eu: created; it applies to 1 queue: jobs-eu")
	c.must("policy set short --pattern ^jobs max-length=20 --dry-run", "it would apply to 1 queue: jobs")
	c.must("policy list", "eu eu all 5 1 message-ttl=3600000000", "short ^jobs all 0 1 max-length=10 overflow=reject-publish")
	c.must("policy set short --pattern ^none max-length=20", "short: replaced; it applies to no existing queue")

	c.fails("policy set p max-length=1", base.ExitUsage, "--pattern is missing")
	c.fails("policy set p --pattern x ^jobs", base.ExitUsage, "is not ARGUMENT=VALUE")
	c.fails("policy set p --pattern x max-length=many", base.ExitFailed, "max-length")
	c.fails("policy set p --pattern x max-length=many --dry-run", base.ExitFailed, "max-length")
	c.fails("policy list --vhost nope", base.ExitNotFound, "there is no virtual host nope")
	c.must("policy delete short eu", "short: deleted", "eu: deleted")
	c.fails("policy delete short", base.ExitNotFound, "there is no policy short")
	c.must("policy delete short --if-exists", "short: not there")
}

func TestOperatorPoliciesAreShownAndManaged(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.must("policy set cap --operator --pattern .* max-length=10", "cap: created; it applies to 1 queue: jobs")
	c.must("policy list", "cap (operator) .* all 0 1 max-length=10")
	c.must("queue describe jobs", "operator policy: cap")
	c.fails("policy delete cap", base.ExitNotFound, "add --operator")
	c.must("policy delete cap --operator", "cap: deleted")
	c.must("policy list -o json", "[]")
}

func TestPrincipalsAreUnderstoodAsOtherToolsWriteThem(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("quota set producer_byte_rate=50000 --user User:billing", "user billing")
	c.must("quota set producer_byte_rate=50000 --client <default>", "each client")
	c.must("quota remove --user billing", "removed")
	c.fails("acl deny group:devs read --topic pay", base.ExitUsage, "write Group:devs")
}
