package management

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// limitKind describes the limits of virtual hosts, or those of users.
type limitKind struct {
	component string
	owner     string // "vhost" or "user": the name of the path parameter and of the response field
	names     []string
}

var (
	vhostLimits = limitKind{meta.VHostLimit, "vhost", append([]string{
		meta.MaxConnectionsLimit, meta.MaxQueuesLimit, meta.MaxStorageLimit, meta.MaxPartitionsLimit,
		meta.MaxProducerRateLimit, meta.MaxConsumerRateLimit,
	}, meta.MetadataLimits()...)}
	userLimits = limitKind{meta.UserLimit, "user", []string{meta.MaxConnectionsLimit, meta.MaxChannelsLimit}}
)

func (k limitKind) key(owner, name string) meta.ParameterKey {
	if k.owner == "user" {
		return meta.ParameterKey{Component: k.component, User: owner, Name: name}
	}
	return meta.ParameterKey{Component: k.component, VHost: owner, Name: name}
}

// values returns the limits that a virtual host or a user has.
func (k limitKind) values(img *meta.Image, owner string) object {
	values := object{}
	for _, name := range k.names {
		if n := parameterValue[*int64](img, k.key(owner, name)); n != nil {
			values[name] = *n
		}
	}
	return values
}

// parameters checks limits and encodes them. A negative value removes a limit.
func (k limitKind) parameters(owner string, values fields) (list []meta.Parameter, err error) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(k.names, name) {
			return nil, badRequest(fmt.Sprintf("a %s has the limits %s, and not %.100q",
				k.owner, strings.Join(k.names, ", "), name))
		}
		n, err := limitValue(name, values[name])
		if err != nil {
			return nil, err
		}
		p := meta.Parameter{ParameterKey: k.key(owner, name)}
		if n >= 0 {
			p.Value = strconv.FormatInt(n, 10)
		}
		list = append(list, p)
	}
	return list, nil
}

// limitValue parses a limit. One in bytes may be as large as a number in JSON can be without losing digits.
func limitValue(name string, value any) (int64, error) {
	largest := int64(math.MaxInt32)
	if strings.Contains(name, "-byte") {
		largest = 1 << 53
	}

	n, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	if err != nil || n != math.Trunc(n) || n < math.MinInt32 || n > float64(largest) {
		return 0, badRequest(fmt.Sprintf("the limit %s must be a whole number of at most %d", name, largest))
	}
	return int64(n), nil
}

// list returns the limits of the virtual host or user named by the argument `only`. If that is empty, it returns the
// limits of all of them.
func (k limitKind) list(img *meta.Image, only string) []object {
	list, last := []object{}, ""
	for _, p := range img.Parameters.Of(k.component) {
		if owner := p.VHost + p.User; owner != last && (only == "" || owner == only) {
			list, last = append(list, object{k.owner: owner, "value": k.values(img, owner)}), owner
		}
	}
	return list
}

// ownerOf returns the virtual host or user in the path, or "" if the path has neither. It fails if that virtual host or
// user does not exist.
func (a *handlers) ownerOf(r *http.Request) (string, error) {
	if name := pathValue(r, "user"); name != "" {
		_, err := a.getUser(r)
		return name, err
	}
	return a.vhostOf(r)
}

func (a *handlers) listLimits(k limitKind) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		owner, err := a.ownerOf(r)
		if err != nil {
			return nil, err
		}
		return k.list(a.Node.Image(), owner), nil
	}
}

// changeLimit handles PUT and DELETE of one limit.
func (a *handlers) changeLimit(k limitKind) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		owner, err := a.ownerOf(r)
		if err != nil {
			return nil, err
		}
		body := fields{"value": -1}
		if r.Method == http.MethodPut {
			body = nil
			if err := decodeBody(r, &body); err != nil {
				return nil, err
			}
		}
		list, err := k.parameters(owner, fields{pathValue(r, "name"): body["value"]})
		if err != nil {
			return nil, err
		}
		return noBody, a.setParameters(r.Context(), list...)
	}
}
