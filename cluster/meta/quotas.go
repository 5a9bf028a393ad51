package meta

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// QuotaName is one component of a quota entity: absent, a name, or the default.
type QuotaName struct {
	Kind QuotaNameKind
	Name string // set if Kind is Named
}

// QuotaNameKind is the kind of name in one component of a QuotaEntity.
type QuotaNameKind uint8

const (
	Absent QuotaNameKind = iota
	Named
	DefaultName
)

// QuotaEntity is the subject of a quota: a user, a client ID, both, or an IP address.
type QuotaEntity struct{ User, ClientID, IP QuotaName }

// Quota keys, as in Kafka.
const (
	QuotaProducerRate   = "producer_byte_rate"       // bytes per second
	QuotaConsumerRate   = "consumer_byte_rate"       // bytes per second
	QuotaRequestPercent = "request_percentage"       // time of one CPU, in percent
	QuotaMutationRate   = "controller_mutation_rate" // partitions created or deleted per second
	QuotaConnectionRate = "connection_creation_rate" // connections per second from an IP address
)

// HardMaxQuotas bounds the entities that have quotas.
const HardMaxQuotas = 50_000

// Quotas holds the quota values by entity and key. It is immutable.
type Quotas struct {
	Values persistent.Map[QuotaEntity, map[string]float64]

	tally tally
}

// SetClientQuotas changes the quotas of one entity. A nil value removes a key.
type SetClientQuotas struct {
	Entity QuotaEntity
	Set    map[string]*float64
}

func (SetClientQuotas) kind() kind { return kindSetClientQuotas }

func (c SetClientQuotas) encode(w *writer) {
	w.entity(c.Entity)
	writeChanges(w, c.Set, w.float64)
}

func (r *reader) setClientQuotas() SetClientQuotas {
	return SetClientQuotas{Entity: r.entity(), Set: readChanges(r, r.float64)}
}

func (w *writer) float64(v float64) { w.fixed64(math.Float64bits(v)) }
func (r *reader) float64() float64  { return math.Float64frombits(r.Uint64()) }

// entity writes the user, client ID and IP address, each as its kind followed by the name if it is Named.
func (w *writer) entity(e QuotaEntity) {
	for _, n := range []QuotaName{e.User, e.ClientID, e.IP} {
		w.byte(byte(n.Kind))
		if n.Kind == Named {
			w.string(n.Name)
		}
	}
}

func (r *reader) entity() (e QuotaEntity) {
	for _, n := range []*QuotaName{&e.User, &e.ClientID, &e.IP} {
		n.Kind = QuotaNameKind(r.Byte())
		switch {
		case n.Kind > DefaultName:
			r.fail("quota entity")
		case n.Kind == Named:
			n.Name = r.string()
		}
	}
	return e
}

func (w *writer) quotas(q *Quotas) {
	if q == nil {
		w.uvarint(0)
		return
	}
	w.uvarint(uint64(q.Values.Len()))
	for _, e := range slices.SortedFunc(q.Values.Keys(), CompareQuotaEntities) {
		w.entity(e)
		writeMap(w, q.Values.Get(e), w.float64)
	}
}

func (r *reader) quotas() *Quotas {
	n := r.count(5)
	if n == 0 {
		return nil
	}
	q := &Quotas{}
	var last QuotaEntity
	for i := 0; i < n && !r.Bad; i++ {
		e := r.entity()
		if i > 0 && CompareQuotaEntities(e, last) <= 0 {
			r.fail("order of quotas")
		}
		last = e
		q.Values.Set(e, readMap(r, 9, r.float64))
		q.count(e, +1)
	}
	return q
}

// CompareQuotaEntities orders entities as they are written and listed.
func CompareQuotaEntities(a, b QuotaEntity) int {
	return cmp.Or(compareNames(a.User, b.User), compareNames(a.ClientID, b.ClientID), compareNames(a.IP, b.IP))
}

func compareNames(a, b QuotaName) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), strings.Compare(a.Name, b.Name))
}

func (c SetClientQuotas) apply(e *edit) (any, error) {
	if err := e.img.needsMetadataLevel(); err != nil {
		return nil, err
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	old := cmp.Or(e.img.ClientQuotas, &Quotas{})
	values := Altered(old.Values.Get(c.Entity), c.Set, false)
	if maps.Equal(values, old.Values.Get(c.Entity)) {
		return nil, nil
	}

	next := &Quotas{old.Values.Fork(), old.tally.fork()}
	if old.Values.Get(c.Entity) != nil {
		next.Values.Delete(c.Entity)
		next.count(c.Entity, -1)
	}
	if len(values) > 0 {
		next.Values.Set(c.Entity, values)
		next.count(c.Entity, +1)
	}
	if e.img.inCluster(next.Values.Len(), next.tally.all.count) > HardMaxQuotas {
		return nil, refuse(kerr.PolicyViolation, "the cluster has quotas for %d entities, the limit is %d",
			e.img.inCluster(old.Values.Len(), old.tally.all.count), HardMaxQuotas)
	}
	if err := e.img.checkRoomAfter(stockQuotas, &next.tally, []string{c.Entity.VHost()}); err != nil {
		return nil, err
	}
	e.img.ClientQuotas = nil
	if next.Values.Len() > 0 {
		e.img.ClientQuotas = next
	}
	return nil, nil
}

// needsMetadataLevel returns an error while the cluster may have brokers that cannot decode quotas or group settings.
func (i *Image) needsMetadataLevel() error {
	if i.Feature(FeatureMetadata) < MetadataLevel {
		return refuse(kerr.UnsupportedVersion,
			"Not every broker of the cluster supports this yet: it needs metadata.version %d.", MetadataLevel)
	}
	return nil
}

// check validates the entity, the keys and the values as Kafka does.
func (c SetClientQuotas) check() error {
	e := c.Entity
	if e == (QuotaEntity{}) {
		return refuse(kerr.InvalidRequest, "Invalid empty client quota entity.")
	}
	if e.IP.Kind != Absent && (e.User.Kind != Absent || e.ClientID.Kind != Absent) {
		return refuse(kerr.InvalidRequest, "Invalid quota entity combination, IP entity should not be combined with User or ClientId.")
	}
	for _, n := range []QuotaName{e.User, e.ClientID, e.IP} {
		if n.Kind == Named && (n.Name == "" || len(n.Name) > maxStringLength) || n.Kind != Named && n.Name != "" {
			return refuse(kerr.InvalidRequest, "A name in a client quota entity has 1 to %d characters.", maxStringLength)
		}
	}
	if e.IP.Kind == Named && net.ParseIP(e.IP.Name) == nil {
		return refuse(kerr.InvalidRequest, "%.100s is not a valid IP address.", e.IP.Name)
	}
	for _, k := range slices.Sorted(maps.Keys(c.Set)) {
		whole := false
		switch {
		case e.IP.Kind != Absent && k == QuotaConnectionRate:
			whole = true
		case e.IP.Kind == Absent && (k == QuotaProducerRate || k == QuotaConsumerRate):
			whole = true
		case e.IP.Kind == Absent && (k == QuotaRequestPercent || k == QuotaMutationRate):
		default:
			return refuse(kerr.InvalidRequest, "Invalid configuration key %.100s", k)
		}
		v := c.Set[k]
		if v == nil {
			continue
		}
		if err := checkQuota(k, *v, whole); err != nil {
			return err
		}
	}
	return nil
}

func checkQuota(key string, v float64, whole bool) error {
	bad := func(why string) error {
		return refuse(kerr.InvalidRequest, "Proposed value %s for %s %s", fmt.Sprint(v), key, why)
	}
	limit := float64(math.MaxInt64)
	if key == QuotaConnectionRate {
		limit = math.MaxInt32
	}
	switch {
	case math.IsNaN(v) || v < 0 || math.Signbit(v):
		return bad("is not a number of at least 0.")
	case math.IsInf(v, 0) || v > limit:
		return bad("is too large.")
	case whole && v != math.Trunc(v):
		return bad("cannot be a fractional value.")
	}
	return nil
}
