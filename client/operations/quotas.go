package operations

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/units"
)

// DescribeQuotas returns the quotas of an entity. If exact is true, it omits the quotas of more specific entities, such
// as one client ID of the user.
func DescribeQuotas(ctx context.Context, adm *kadm.Client, entity kadm.ClientQuotaEntity, exact bool) (kadm.DescribedClientQuotas, error) {
	var filter []kadm.DescribeClientQuotaComponent
	for _, p := range entity {
		f := kadm.DescribeClientQuotaComponent{Type: p.Type, MatchName: p.Name}
		if p.Name == nil {
			f.MatchType = kmsg.QuotasMatchTypeDefault
		}
		filter = append(filter, f)
	}
	return adm.DescribeClientQuotas(ctx, exact, filter)
}

// QuotaValue parses the value of a quota. A byte rate may also be a size such as 10MB or 10MB/s.
func QuotaValue(key, s string) (float64, error) {
	if n, err := strconv.ParseFloat(s, 64); err == nil {
		return n, nil
	}
	if !strings.HasSuffix(key, "_byte_rate") {
		return 0, fmt.Errorf("%q is not a number", s)
	}
	n, err := units.Size(strings.TrimSuffix(s, "/s"))
	return float64(n), err
}

// QuotaEntities lists the entity types of quotas with their command-line flags.
var QuotaEntities = []struct{ Kind, Flag, Defaults string }{
	{"user", "user", "user-defaults"},
	{"client-id", "client", "client-defaults"},
	{"ip", "ip", "ip-defaults"},
}

// QuotaSubject returns the part of an entity that a user has named. It understands <default> as Kafka's tools print it,
// and the prefix User: as ACLs write it. That prefix is removed once, so User:NAME can name any user.
func QuotaSubject(kind, name string) kadm.ClientQuotaEntityComponent {
	if name == "<default>" {
		return kadm.ClientQuotaEntityComponent{Type: kind}
	}
	if kind == "user" {
		name = strings.TrimPrefix(name, "User:")
	}
	return kadm.ClientQuotaEntityComponent{Type: kind, Name: &name}
}

// QuotaText describes the entity to which a quota applies.
func QuotaText(e kadm.ClientQuotaEntity) string {
	var parts []string
	for _, q := range QuotaEntities {
		for _, p := range e {
			if p.Type != q.Kind {
				continue
			}
			if p.Name == nil {
				parts = append(parts, "each "+q.Flag)
			} else {
				parts = append(parts, q.Flag+" "+*p.Name)
			}
		}
	}
	return strings.Join(parts, ", ")
}

// AlterQuotas changes the quotas of an entity. If validateOnly is true, the brokers only check the change.
func AlterQuotas(ctx context.Context, adm *kadm.Client, entity kadm.ClientQuotaEntity, ops []kadm.AlterClientQuotaOp, validateOnly bool) error {
	alter := adm.AlterClientQuotas
	if validateOnly {
		alter = adm.ValidateAlterClientQuotas
	}
	answers, err := alter(ctx, []kadm.AlterClientQuotaEntry{{Entity: entity, Ops: ops}})
	for _, a := range answers {
		if a.Err != nil {
			return BrokerError(QuotaText(entity), a.Err, a.ErrMessage)
		}
	}
	return err
}
