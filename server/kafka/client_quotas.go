package kafka

// DescribeClientQuotas (key 48, versions 0 to 1) and AlterClientQuotas (key 49, versions 0 to 1)
//
// An entity is a user, a client-id, both, or an ip, each either named or the default (null). Any broker can serve them.
// Each entry of an alteration succeeds or fails independently. throttle.go enforces the quotas.

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

// The types of an entity's components.
const (
	entityUser     = "user"
	entityClientID = "client-id"
	entityIP       = "ip"
)

func component(e *meta.QuotaEntity, kind string) *meta.QuotaName {
	switch kind {
	case entityUser:
		return &e.User
	case entityClientID:
		return &e.ClientID
	case entityIP:
		return &e.IP
	}
	return nil
}

var entityTypes = []string{entityUser, entityClientID, entityIP}

func handleDescribeClientQuotas(
	s *Server, r *requestContext, req *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse,
) {
	filter, err := newQuotaFilter(req)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = adminError(err)
		return
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	quotas := s.node.Image().ClientQuotas
	if quotas == nil {
		return
	}
	space := r.client.SpaceFor(r.clientID)
	for _, stored := range slices.SortedFunc(quotas.Values.Keys(), meta.CompareQuotaEntities) {
		e, visible := space.LocalQuotaEntity(stored)
		if !visible || !filter.matches(e) {
			continue
		}
		entry := kmsg.NewDescribeClientQuotasResponseEntry()
		for _, t := range entityTypes {
			n := component(&e, t)
			if n.Kind == meta.Absent {
				continue
			}
			c := kmsg.NewDescribeClientQuotasResponseEntryEntity()
			c.Type = t
			if n.Kind == meta.Named {
				c.Name = &n.Name
			}
			entry.Entity = append(entry.Entity, c)
		}
		values := quotas.Values.Get(stored)
		for _, k := range slices.Sorted(maps.Keys(values)) {
			v := kmsg.NewDescribeClientQuotasResponseEntryValue()
			v.Key, v.Value = k, values[k]
			entry.Values = append(entry.Values, v)
		}
		resp.Entries = append(resp.Entries, entry)
	}
}

// quotaFilter holds the conditions of a DescribeClientQuotas request, by entity type.
type quotaFilter struct {
	want   map[string]kmsg.DescribeClientQuotasRequestComponent
	strict bool // components that are not named must be absent
}

func newQuotaFilter(req *kmsg.DescribeClientQuotasRequest) (quotaFilter, error) {
	f := quotaFilter{want: map[string]kmsg.DescribeClientQuotasRequestComponent{}, strict: req.Strict}
	no := func(format string, args ...any) (quotaFilter, error) {
		return f, apiError(protocol.InvalidRequest, fmt.Sprintf(format, args...))
	}
	for _, c := range req.Components {
		switch {
		case c.EntityType == "":
			return no("Unexpected empty filter component entity type")
		case !slices.Contains(entityTypes, c.EntityType):
			return f, apiError(protocol.UnsupportedVersion, fmt.Sprintf("Custom entity type '%.100s' not supported", c.EntityType))
		}
		if _, twice := f.want[c.EntityType]; twice {
			return no("Duplicate filter component entity type '%s'", c.EntityType)
		}
		switch c.MatchType {
		case kmsg.QuotasMatchTypeExact:
			if c.Match == nil {
				return no("Request specified MATCH_TYPE_EXACT, but set match string to null.")
			}
		case kmsg.QuotasMatchTypeDefault, kmsg.QuotasMatchTypeAny:
			if c.Match != nil {
				return no("Request specified a match type that takes no match string, but set one.")
			}
		default:
			return no("Unknown match type %d", c.MatchType)
		}
		f.want[c.EntityType] = c
	}
	if _, ip := f.want[entityIP]; ip && len(f.want) > 1 {
		return no("Invalid entity filter component combination, IP filter component should not be used with user or clientId filter component.")
	}
	return f, nil
}

func (f quotaFilter) matches(e meta.QuotaEntity) bool {
	for _, t := range entityTypes {
		n := component(&e, t)
		c, asked := f.want[t]
		switch {
		case !asked:
			if f.strict && n.Kind != meta.Absent {
				return false
			}
		case n.Kind == meta.Absent,
			c.MatchType == kmsg.QuotasMatchTypeDefault && n.Kind != meta.DefaultName,
			c.MatchType == kmsg.QuotasMatchTypeExact && (n.Kind != meta.Named || n.Name != *c.Match):
			return false
		}
	}
	return true
}

func handleAlterClientQuotas(
	s *Server, r *requestContext, req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse,
) error {
	ctx, cancel := r.adminTimeout(0)
	defer cancel()
	changes := make([]gateway.QuotaChange, len(req.Entries))
	named, space := seen[meta.QuotaEntity]{}, r.client.SpaceFor(r.clientID)
	for i := range req.Entries {
		c := &changes[i]
		c.SetClientQuotas, c.Malformed = quotaChange(&req.Entries[i])
		if c.Malformed == nil {
			c.Entity, c.Malformed = space.QuotaEntity(c.Entity)
		}
		if c.Malformed == nil && named.again(c.Entity) {
			c.Malformed = apiError(protocol.InvalidRequest, "An entity is named twice.")
		}
	}

	errs, refused := r.admin(req.Key(), req.ValidateOnly, nil).In(space.VHost()).ChangeQuotas(ctx, changes)
	for i, err := range errs {
		out := kmsg.NewAlterClientQuotasResponseEntry()
		for _, e := range req.Entries[i].Entity {
			k := kmsg.NewAlterClientQuotasResponseEntryEntity()
			k.Type = detach(e.Type)
			if e.Name != nil {
				k.Name = new(detach(*e.Name))
			}
			out.Entity = append(out.Entity, k)
		}
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Entries = append(resp.Entries, out)
	}
	return refused
}

// quotaChange copies an alteration out of the request. Package meta does the remaining validation.
func quotaChange(entry *kmsg.AlterClientQuotasRequestEntry) (meta.SetClientQuotas, error) {
	c := meta.SetClientQuotas{Set: map[string]*float64{}}
	for _, e := range entry.Entity {
		n := component(&c.Entity, e.Type)
		switch {
		case n == nil:
			return c, apiError(protocol.InvalidRequest, fmt.Sprintf("Unhandled client quota entity type: %.100s", e.Type))
		case n.Kind != meta.Absent:
			return c, apiError(protocol.InvalidRequest, "Client quota entity type "+strings.Clone(e.Type)+" was given twice")
		case e.Name == nil:
			n.Kind = meta.DefaultName
		default:
			*n = meta.QuotaName{Kind: meta.Named, Name: detach(*e.Name)}
		}
	}
	for i := range entry.Ops {
		op := &entry.Ops[i]
		key := detach(op.Key)
		if _, twice := c.Set[key]; twice {
			return c, apiError(protocol.InvalidRequest, fmt.Sprintf("Duplicate quota key %.100s", key))
		}
		c.Set[key] = nil
		if op.Remove {
			continue
		}
		if !(op.Value > 0) { // a quota of 0 would stall the client for ever
			return c, apiError(protocol.InvalidRequest, fmt.Sprintf("Quota %.100s must be greater than 0", key))
		}
		c.Set[key] = new(op.Value)
	}
	return c, nil
}
