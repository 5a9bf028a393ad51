package operations

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// ACLSelection describes the ACLs that a user wants to add, list or remove.
type ACLSelection struct {
	User       *string // nil selects the ACLs of all users; new rules need a user
	Operations []kmsg.ACLOperation
	// Producer and Consumer add the operations that such a client typically needs.
	Producer, Consumer bool
	Names              map[string][]string // the names of resources, by the Kind in ACLNameKinds
	Prefix             bool                // the names are prefixes
	VHost              *string             // of the queues and exchanges; without any, it selects the whole virtual host
	Cluster            bool
	Hosts              []string // empty means any host
	Allow, Deny        bool     // filters select only rules with this permission; neither means both
	Form               bool     // errors refer to the fields of the console's form instead of flags
	Administrator      bool     // the rules that make the user an administrator of VHost

	// Resolve sets these fields.
	home     string // the virtual host of the client or of User, if either is a member of one
	isInside bool   // the client is a member, so the brokers qualify its names
}

// ACLNameKinds lists the kinds of resources that have names. Queues and exchanges are stored as a meta.Scope.
var ACLNameKinds = []struct {
	Kind    string
	t       kmsg.ACLResourceType
	inVHost bool
}{
	{"topic", kmsg.ACLResourceTypeTopic, false},
	{"queue", kmsg.ACLResourceTypeTopic, true},
	{"exchange", kmsg.ACLResourceTypeTopic, true},
	{"group", kmsg.ACLResourceTypeGroup, false},
	{"transactional-id", kmsg.ACLResourceTypeTransactionalId, false},
}

// The operations of kafka-acls --producer and --consumer.
var (
	producerTopics = []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe, kmsg.ACLOperationCreate}
	producerTxns   = []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe}
	consumerTopics = []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationDescribe}
	consumerGroups = []kmsg.ACLOperation{kmsg.ACLOperationRead}
)

// principal returns the Kafka principal of a user. It accepts both alice and User:alice, and also Group:NAME and
// Role:NAME.
func principal(user string) string {
	if meta.IsCollective(user) {
		return user
	}
	return "User:" + strings.TrimPrefix(user, "User:")
}

// wording chooses between the text for the command line and the text for a form.
func (s ACLSelection) wording(command, form string) string {
	if s.Form {
		return form
	}
	return command
}

// resources validates and returns the selected resources.
func (s ACLSelection) resources() (out []meta.ACLResource, err error) {
	vhost := cmp.Or(s.home, TextOf(s.VHost), meta.DefaultVHost)
	for _, named := range ACLNameKinds {
		for _, name := range s.Names[named.Kind] {
			switch prefix, starred := strings.CutSuffix(name, "*"); {
			case name == "":
				return nil, Invalid("%s is empty", s.wording("--"+named.Kind, "the resource name"))
			case name == "*" && s.Prefix:
				return nil, Invalid("* already matches every name; %s",
					s.wording("omit --prefix", "choose the pattern literal"))
			case name != "*" && starred:
				return nil, Invalid("to match names that begin with %s, %s", prefix, s.wording(
					"use --"+named.Kind+" "+prefix+" --prefix", "leave out the * and choose the pattern prefixed"))
			case named.inVHost && vhost == "*":
				return nil, Invalid("a rule for a %s names one virtual host; %s covers everything in all of them",
					named.Kind, s.wording("--vhost '*' alone", "the resource type vhost with the name *"))
			case named.inVHost:
				scope := meta.Scope{Kind: meta.ScopeKind(named.Kind), VHost: vhost, Name: name, Prefixed: s.Prefix}
				out = append(out, scope.Resource())
				continue
			}
			out = append(out, s.inTeam(meta.ACLResource{Type: named.t, Name: name, Prefixed: s.Prefix}))
		}
	}
	onlyLocates := s.team() != "" && (len(out) > 0 || s.Cluster) // The virtual host is then no resource itself.
	if s.VHost != nil && len(s.Names["queue"])+len(s.Names["exchange"]) == 0 && !onlyLocates {
		switch {
		case *s.VHost == "":
			return nil, Invalid("%s is empty", s.wording("--vhost", "the resource name"))
		case vhost == "*":
			vhost = meta.EveryVHost
		}
		out = append(out, meta.WholeVHost(vhost).Resource())
	}
	if s.Cluster {
		out = append(out, s.inTeam(meta.ACLResource{Type: kmsg.ACLResourceTypeCluster, Name: meta.ACLClusterName}))
	}
	if len(out) == 0 && s.Prefix {
		return nil, Invalid("--prefix needs --topic, --queue, --exchange, --group or --transactional-id")
	}
	return out, nil
}

// ParseOperations parses arguments such as "read" or "describe,alter-configs".
func ParseOperations(args []string) (out []kmsg.ACLOperation, err error) {
	for _, arg := range args {
		for word := range strings.SplitSeq(arg, ",") {
			op, err := api.ParseOperation(word)
			if err != nil || op < kmsg.ACLOperationAll {
				return nil, Invalid("%q is not an operation; choose from %s",
					word, strings.Join(OperationWords(), ", "))
			}
			out = append(out, op)
		}
	}
	return out, nil
}

// OperationWords lists the names that ParseOperations accepts.
func OperationWords() (out []string) {
	for op := kmsg.ACLOperationAll; op <= meta.ACLOperationTwoPhaseCommit; op++ {
		out = append(out, api.EnumName(op))
	}
	return out
}

// operationsOn returns the named operations, plus those that the roles imply for a resource type.
func (s ACLSelection) operationsOn(t kmsg.ACLResourceType) []kmsg.ACLOperation {
	ops := slices.Clone(s.Operations)
	switch t {
	case kmsg.ACLResourceTypeTopic:
		if s.Producer {
			ops = append(ops, producerTopics...)
		}
		if s.Consumer {
			ops = append(ops, consumerTopics...)
		}
	case kmsg.ACLResourceTypeTransactionalId:
		if s.Producer {
			ops = append(ops, producerTxns...)
		}
	case kmsg.ACLResourceTypeGroup:
		if s.Consumer {
			ops = append(ops, consumerGroups...)
		}
	}
	slices.Sort(ops)
	return slices.Compact(ops)
}

// filters returns one filter for each resource. Without resources, it returns one filter that matches every resource.
func (s ACLSelection) filters(about []meta.ACLResource) []ACLFilter {
	every := kmsg.NewDeleteACLsRequestFilter()
	every.ResourceType, every.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	every.Operation, every.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	switch {
	case s.Allow && !s.Deny:
		every.PermissionType = kmsg.ACLPermissionTypeAllow
	case s.Deny && !s.Allow:
		every.PermissionType = kmsg.ACLPermissionTypeDeny
	}
	if s.User != nil {
		every.Principal = new(principal(*s.User))
	}
	if len(about) == 0 {
		return []ACLFilter{every}
	}
	var out []ACLFilter
	for _, r := range about {
		f := every
		f.ResourceType, f.ResourceName, f.ResourcePatternType = r.Type, &r.Name, patternType(r.Prefixed)
		out = append(out, f)
	}
	return out
}

// ListFilters returns filters for the ACLs that apply to the selected resources, including wildcard and prefix ACLs.
func (s ACLSelection) ListFilters() ([]ACLFilter, error) {
	about, err := s.resources()
	if err != nil {
		return nil, err
	}
	filters := s.filters(about)
	for i := range filters {
		if filters[i].ResourcePatternType == kmsg.ACLResourcePatternTypeLiteral && !s.Prefix {
			filters[i].ResourcePatternType = kmsg.ACLResourcePatternTypeMatch
		}
	}
	return filters, nil
}

// RemovalFilters returns one filter for each selected resource, operation and host. It refuses to select all ACLs.
func (s ACLSelection) RemovalFilters() (out []ACLFilter, err error) {
	if s.Administrator {
		rules, err := s.administratorRules()
		for _, rule := range rules {
			out = append(out, FilterOf(rule))
		}
		return out, err
	}

	about, err := s.resources()
	switch {
	case err != nil:
		return nil, err
	case s.User == nil && len(about) == 0:
		return nil, Invalid("specify a USER or a resource: --topic, --queue, --exchange, --vhost, --group, " +
			"--transactional-id or --cluster")
	case len(about) == 0 && (s.Producer || s.Consumer):
		return nil, Invalid("--producer and --consumer need --topic, --queue, --exchange, --group or " +
			"--transactional-id")
	}
	for _, f := range s.filters(about) {
		chosen := s.operationsOn(f.ResourceType)
		if len(chosen) == 0 && !s.Producer && !s.Consumer {
			chosen = []kmsg.ACLOperation{kmsg.ACLOperationAny}
		}
		for _, f.Operation = range chosen {
			if len(s.Hosts) == 0 {
				out = append(out, f)
			}
			for _, host := range s.Hosts {
				f.Host = &host
				out = append(out, f)
			}
		}
	}
	return out, nil
}
