// Package access implements the commands that control what clients may do: user, acl and quota.
package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/operations"
)

func ACLCommand() *cli.Command {
	return &cli.Command{
		Name: "acl", Aliases: []string{"acls"}, Usage: "say what users may do",
		Subcommands: []*cli.Command{
			aclAddCommand("allow", true), aclAddCommand("deny", false), aclListCommand(), aclRemoveCommand(), aclExplainCommand(),
		},
	}
}

// resourceFlags name what a rule is about.
func resourceFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Usage: "the topic `TOPIC`; may be given several times, as the other names"},
		&cli.StringSliceFlag{Name: "queue", Usage: "the queue or stream `QUEUE`"},
		&cli.StringSliceFlag{Name: "exchange", Usage: "the exchange `EXCHANGE`; the default exchange is amq.default"},
		&cli.StringFlag{Name: "vhost", Usage: "the virtual host `VHOST` of the queues and exchanges; alone, everything in it", DefaultText: "/"},
		&cli.StringSliceFlag{Name: "group", Usage: "the consumer group `GROUP`"},
		&cli.StringSliceFlag{Name: "transactional-id", Usage: "the transactional id `TRANSACTIONAL-ID`"},
		&cli.BoolFlag{Name: "cluster", Usage: "the cluster: its brokers, users, ACLs and settings"},
		&cli.BoolFlag{Name: "prefix", Usage: "all resources whose names begin with the given names"},
	}
}

// roleFlags stand for the operations that clients need.
func roleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "producer", Usage: "what a producer needs: to write to, describe and create each --topic, --queue or --exchange, and to use each --transactional-id"},
		&cli.BoolFlag{Name: "consumer", Usage: "what a consumer needs: to read and describe each --topic, --queue or --exchange, and to read each --group"},
	}
}

// The operations of kafka-acls --producer and --consumer.
var (
	producerTopics = []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe, kmsg.ACLOperationCreate}
	producerTxns   = []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe}
	consumerTopics = []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationDescribe}
	consumerGroups = []kmsg.ACLOperation{kmsg.ACLOperationRead}
)

// principal is the user of a rule as Kafka has it. User:alice is taken as well as alice.
func principal(user string) string { return "User:" + strings.TrimPrefix(user, "User:") }

// nameFlags are the resourceFlags that take names. Queues and exchanges are topics to the rules.
var nameFlags = []struct {
	flag    string
	t       kmsg.ACLResourceType
	inVHost bool
}{
	{"topic", kmsg.ACLResourceTypeTopic, false},
	{"queue", kmsg.ACLResourceTypeTopic, true},
	{"exchange", kmsg.ACLResourceTypeTopic, true},
	{"group", kmsg.ACLResourceTypeGroup, false},
	{"transactional-id", kmsg.ACLResourceTypeTransactionalId, false},
}

// aclResources reads resourceFlags.
func aclResources(c *cli.Context) (out []meta.ACLResource, err error) {
	vhost := cmp.Or(c.String("vhost"), meta.DefaultVHost)
	for _, named := range nameFlags {
		for _, name := range c.StringSlice(named.flag) {
			switch {
			case name == "":
				return nil, base.Usagef("--%s is empty", named.flag)
			case name == "*" && c.Bool("prefix"):
				return nil, base.Usagef("* is every name already, without --prefix")
			case name != "*" && strings.HasSuffix(name, "*"):
				return nil, base.Usagef("names that begin with %s are --%s %s --prefix", strings.TrimSuffix(name, "*"), named.flag, strings.TrimSuffix(name, "*"))
			case named.inVHost && name == "*":
				out = append(out, wholeVHost(vhost))
				continue
			case named.inVHost:
				name = meta.QueueName{VHost: vhost, Name: name}.Resource()
			}
			out = append(out, meta.ACLResource{Type: named.t, Name: name, Prefixed: c.Bool("prefix")})
		}
	}
	if c.IsSet("vhost") && !c.IsSet("queue") && !c.IsSet("exchange") {
		switch {
		case c.String("vhost") == "":
			return nil, base.Usagef("--vhost is empty")
		case c.IsSet("topic"):
			return nil, base.Usagef("--vhost applies to --queue and --exchange; a --topic has no virtual host")
		case vhost == meta.DefaultVHost:
			return nil, base.Usagef("no rule covers only the virtual host /; --queue '*' covers all queues, exchanges and topics of all virtual hosts")
		}
		out = append(out, wholeVHost(vhost))
	}
	if c.Bool("cluster") {
		out = append(out, meta.ACLResource{Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName})
	}
	if len(out) == 0 && c.Bool("prefix") {
		return nil, base.Usagef("--prefix needs --topic, --queue, --exchange, --group or --transactional-id")
	}
	return out, nil
}

// wholeVHost covers all queues and exchanges of a virtual host. Those of the default one have no prefix, so it covers all names.
func wholeVHost(vhost string) meta.ACLResource {
	if vhost == meta.DefaultVHost {
		return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: "*"}
	}
	return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: meta.QueueName{VHost: vhost}.Resource(), Prefixed: true}
}

// aclOperations reads arguments such as read or describe,alter-configs.
func aclOperations(args []string) (out []kmsg.ACLOperation, err error) {
	for _, arg := range args {
		for word := range strings.SplitSeq(arg, ",") {
			op, err := api.ParseOperation(word)
			if err != nil || op < kmsg.ACLOperationAll {
				return nil, base.Usagef("%q is no operation; there are %s", word, strings.Join(OperationWords(), ", "))
			}
			out = append(out, op)
		}
	}
	return out, nil
}

func OperationWords() (out []string) {
	for op := kmsg.ACLOperationAll; op <= meta.ACLOperationTwoPhaseCommit; op++ {
		out = append(out, api.EnumName(op))
	}
	return out
}

// chosenOperations are those of the arguments and roles for a type of resource.
func chosenOperations(c *cli.Context, t kmsg.ACLResourceType, named []kmsg.ACLOperation) []kmsg.ACLOperation {
	ops := slices.Clone(named)
	switch t {
	case kmsg.ACLResourceTypeTopic:
		if c.Bool("producer") {
			ops = append(ops, producerTopics...)
		}
		if c.Bool("consumer") {
			ops = append(ops, consumerTopics...)
		}
	case kmsg.ACLResourceTypeTransactionalId:
		if c.Bool("producer") {
			ops = append(ops, producerTxns...)
		}
	case kmsg.ACLResourceTypeGroup:
		if c.Bool("consumer") {
			ops = append(ops, consumerGroups...)
		}
	}
	slices.Sort(ops)
	return slices.Compact(ops)
}

func aclAddCommand(name string, allow bool) *cli.Command {
	cmd := &cli.Command{
		Name: name, ArgsUsage: "USER [OPERATION...]",
		Flags: base.ClientFlags(append(append(resourceFlags(), roleFlags()...),
			&cli.StringSliceFlag{Name: "host", Usage: "only from this IP `ADDRESS` or CIDR range", DefaultText: "any"}, base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			rules, err := newRules(c, allow)
			if err != nil {
				return err
			}
			return addRules(c, rules)
		},
	}
	if allow {
		cmd.Aliases, cmd.Usage = []string{"add"}, "allow a user something"
		cmd.Description = "The operations are Kafka's: " + strings.Join(OperationWords(), ", ") + ". The user * is everybody.\n\n" +
			"Examples:\n" +
			"  balsa acl allow shop --producer --topic orders\n" +
			"  balsa acl allow billing --consumer --topic orders --group billing\n" +
			"  balsa acl allow billing read --topic invoices- --prefix\n" +
			"  balsa acl allow mailer read --queue mails --vhost shop\n" +
			"  balsa acl allow shop write --exchange orders\n" +
			"  balsa acl allow shop all --vhost shop\n" +
			"  balsa acl allow '*' describe --topic '*'\n" +
			"  balsa acl allow ops alter,alter-configs --cluster --host 10.0.0.7"
	} else {
		cmd.Usage = "deny a user something, whatever other rules allow"
		cmd.Description = "A rule that denies wins over all that allow. It denies its operations only, so a user who may not read can still describe.\n\n" +
			"Examples:\n" +
			"  balsa acl deny billing write --topic orders\n" +
			"  balsa acl deny '*' all --topic secret- --prefix --host 10.0.0.0/8"
	}
	return cmd
}

// newRules are those that the arguments and flags describe.
func newRules(c *cli.Context, allow bool) ([]meta.ACL, error) {
	args := c.Args().Slice()
	ops, err := aclOperations(args[1:])
	if err != nil {
		return nil, err
	}
	about, err := aclResources(c)
	switch {
	case err != nil:
		return nil, err
	case len(about) == 0:
		return nil, base.Usagef("say what the rule is about: --topic, --queue, --exchange, --vhost, --group, --transactional-id or --cluster")
	case len(ops) == 0 && !c.Bool("producer") && !c.Bool("consumer"):
		return nil, base.Usagef("say what %s may do: --producer, --consumer, or operations such as read", args[0])
	}
	hosts := c.StringSlice("host")
	if len(hosts) == 0 {
		hosts = []string{"*"}
	}
	var rules []meta.ACL
	for _, r := range about {
		chosen := chosenOperations(c, r.Type, ops)
		if len(chosen) == 0 {
			return nil, base.Usagef("neither role needs anything of the %s %s; name an operation such as read", api.EnumName(r.Type), r.Name)
		}
		for _, op := range chosen {
			for _, host := range hosts {
				rules = append(rules, meta.ACL{ACLResource: r, ACLRule: meta.ACLRule{Principal: principal(args[0]), Host: host, Operation: op, Allow: allow}})
			}
		}
	}
	return rules, checkNewRules(c, args[0], rules)
}

// aclRow is a rule, and what was done with it.
type aclRow struct {
	api.ACL
	Status string `json:"status,omitempty"`
}

func showRules(c *cli.Context, rules []meta.ACL, status string) error {
	rows, table := []aclRow{}, [][]string(nil)
	header := []string{"USER", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"}
	if status != "" {
		header = append(header, "STATUS")
	}
	for _, rule := range rules {
		a := api.DescribeACL(rule)
		rows = append(rows, aclRow{a, status})
		line := []string{a.User, a.Permission, a.Operation, a.Resource, a.Name, a.Pattern, a.Host}
		if status != "" {
			line = append(line, status)
		}
		table = append(table, line)
	}
	return base.Show(c, rows, header, table)
}

func addRules(c *cli.Context, rules []meta.ACL) error {
	if c.Bool("dry-run") {
		return showRules(c, rules, "would be added")
	}
	req := kmsg.NewPtrCreateACLsRequest()
	for _, r := range rules {
		a := kmsg.NewCreateACLsRequestCreation()
		a.ResourceType, a.ResourceName, a.ResourcePatternType = r.Type, r.Name, patternType(r.Prefixed)
		a.Principal, a.Host, a.Operation, a.PermissionType = r.Principal, r.Host, r.Operation, kmsg.ACLPermissionTypeDeny
		if r.Allow {
			a.PermissionType = kmsg.ACLPermissionTypeAllow
		}
		req.Creations = append(req.Creations, a)
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		resp, err := adm.Kafka.Request(ctx, operations.AnyBroker{Request: req, Within: c.Duration("timeout")})
		if err != nil {
			return err
		}
		for i, r := range resp.(*kmsg.CreateACLsResponse).Results {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil && i < len(rules) {
				return operations.BrokerError(rules[i].String(), err, operations.TextOf(r.ErrorMessage))
			}
		}
		warnIfAuthorizerOff(ctx, c, adm)
		return showRules(c, rules, "added")
	})
}

// warnIfAuthorizerOff says so if nobody checks the rules.
func warnIfAuthorizerOff(ctx context.Context, c *cli.Context, adm operations.Client) {
	s := operations.ReadAccess(ctx, adm)
	if s != nil && s.Authorizer == api.AuthorizerOff {
		fmt.Fprintln(c.App.ErrWriter, "balsa: the rules count when authorizer.class.name is set; until then everybody may do everything")
	}
}

func patternType(prefixed bool) kmsg.ACLResourcePatternType {
	if prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

// checkNewRules refuses rules that would match nothing. The broker cannot refuse all of these, because users and queues can have
// almost any name. Listing and removing rules accepts them, so that old ones can be cleaned up.
func checkNewRules(c *cli.Context, user string, rules []meta.ACL) error {
	if err := checkRuleUser(user); err != nil {
		return err
	}
	for _, named := range nameFlags {
		for _, name := range c.StringSlice(named.flag) {
			if !strings.Contains(name, ",") {
				continue
			}
			several := "--" + named.flag + " " + strings.ReplaceAll(name, ",", " --"+named.flag+" ")
			if named.flag == "topic" {
				return base.Usagef("no topic has a comma in its name; several topics are %s", several)
			}
			fmt.Fprintf(c.App.ErrWriter, "balsa: %q is one name; several are %s\n", name, several)
		}
	}
	for _, r := range rules {
		if err := r.CheckNew(); err != nil {
			return base.Usagef("%v", err)
		}
		applies := func(other meta.ACL) bool { return operationAppliesTo(other.Type, r.Operation) }
		if !r.Allow && !operationAppliesTo(r.Type, r.Operation) && !slices.ContainsFunc(rules, applies) {
			return base.Usagef("no request needs %s on a %s, so the rule would deny nothing", api.EnumName(r.Operation), api.EnumName(r.Type))
		}
	}
	return nil
}

// checkRuleUser refuses what looks like a mistake. With the prefix User: any name is taken as it is.
func checkRuleUser(user string) error {
	kind, name, _ := strings.Cut(user, ":")
	switch {
	case kind == "User" || user == "*":
	case strings.EqualFold(kind, "user") && name != "":
		return base.Usagef("%s matches nobody; write %s or User:%s", user, name, name)
	case strings.Contains(user, "*") || (strings.Contains(user, ",") && !strings.Contains(user, "=")) || strings.TrimSpace(user) != user:
		return base.Usagef("a rule is for one user, or * for everybody; if a user has the name %q, write %q", user, "User:"+user)
	}
	return nil
}

// operationAppliesTo reports whether Kafka defines an operation for a type of resource.
func operationAppliesTo(t kmsg.ACLResourceType, op kmsg.ACLOperation) bool {
	const configs = "describe-configs alter-configs "
	operations := map[kmsg.ACLResourceType]string{
		kmsg.ACLResourceTypeTopic:           configs + "read write create delete alter",
		kmsg.ACLResourceTypeGroup:           configs + "read delete",
		kmsg.ACLResourceTypeCluster:         configs + "create delete alter cluster-action idempotent-write",
		kmsg.ACLResourceTypeTransactionalId: "write two-phase-commit",
	}
	return op == kmsg.ACLOperationAll || op == kmsg.ACLOperationDescribe || slices.Contains(strings.Fields(operations[t]), api.EnumName(op))
}
