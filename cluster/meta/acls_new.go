package meta

import (
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACLOperationTwoPhaseCommit is the last operation of Kafka's enumeration (KIP-939). Package kmsg has no name for it.
const ACLOperationTwoPhaseCommit kmsg.ACLOperation = 15

// OperationName is Kafka's name of an operation, such as DESCRIBE_CONFIGS.
func OperationName(op kmsg.ACLOperation) string {
	if op == ACLOperationTwoPhaseCommit {
		return "TWO_PHASE_COMMIT"
	}
	return op.String()
}

// CheckNew validates a rule that a client adds. In addition to the checks of Check, it refuses rules that could never
// match. Stored rules and entries of the metadata log only have to pass Check, because older versions accepted such
// rules.
func (a ACL) CheckNew() error {
	if err := a.Check(); err != nil {
		return err
	}
	if strings.Contains(a.Principal, ",User:") || strings.Contains(a.Principal, ";User:") {
		return refuse(kerr.InvalidRequest, "The principal `%.100s` names several users; create one rule for each", a.Principal)
	}
	if IsCollective(a.Principal) {
		_, name, _ := strings.Cut(LocalPrincipal(a.Principal), ":")
		if err := CheckCollectiveName(name); err != nil {
			return err
		}
	}
	if _, valid := a.Scope(); a.looksScoped() && !valid {
		return refuse(kerr.InvalidRequest, "The name `%.100s` is malformed; use balsa:queue:VHOST:NAME, "+
			"balsa:exchange:VHOST:NAME or balsa:vhost:VHOST:*", a.Name)
	}
	if a.Host == "*" {
		return nil
	}
	if _, err := netip.ParseAddr(a.Host); err == nil {
		return nil
	}
	if network, err := netip.ParsePrefix(a.Host); err == nil && !network.Addr().Is4In6() {
		return nil
	}
	return refuse(kerr.InvalidRequest,
		"The host `%.100s` matches no client; use an IP address such as 127.0.0.1, a CIDR range such as 10.0.0.0/8, or *", a.Host)
}

// NeedsLevelFor refuses a new rule that the brokers of an older version would not enforce, or that names a missing
// team.
func (i *Image) NeedsLevelFor(a ACL) error {
	if err := i.checkTeamRule(a); err != nil {
		return err
	}
	if IsCollective(a.Principal) {
		return i.NeedsRolesLevel()
	}
	if a.looksScoped() {
		return i.NeedsLevel(ClosedLevel, "ACLs for queues, exchanges and virtual hosts")
	}
	return nil
}
