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

// DescribeQuotas asks for the quotas of an entity. With exact it leaves out quotas for a part of it, such as one client of a user.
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

// QuotaValue reads a number, and of bytes also a size: 10MB or 10MB/s.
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

// QuotaEntities are the kinds of whom a quota is for, and the flags that name them.
var QuotaEntities = []struct{ Kind, Flag, Defaults string }{
	{"user", "user", "user-defaults"},
	{"client-id", "client", "client-defaults"},
	{"ip", "ip", "ip-defaults"},
}

// QuotaText says for whom a quota is.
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

// AlterQuotas changes the quotas of an entity, or with validateOnly has the brokers check the change.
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
