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
