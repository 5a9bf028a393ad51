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
		Name: "acl", Aliases: []string{"acls"}, Usage: "manage access control lists (ACLs)",
		Subcommands: []*cli.Command{
			aclAddCommand("allow", true), aclAddCommand("deny", false), aclListCommand(), aclRemoveCommand(), aclExplainCommand(),
		},
	}
}

// resourceFlags returns the flags that select the resources of an ACL.
func resourceFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Usage: "`TOPIC` that the ACL applies to"},
		&cli.StringSliceFlag{Name: "queue", Usage: "`QUEUE` or stream that the ACL applies to"},
		&cli.StringSliceFlag{Name: "exchange", Usage: "`EXCHANGE` name; the default exchange is amq.default"},
		&cli.StringFlag{
			Name: "vhost", Usage: "`VHOST` of --queue and --exchange; without them, everything in that virtual host",
			DefaultText: "/",
		},
		&cli.StringSliceFlag{Name: "group", Usage: "consumer `GROUP` that the ACL applies to"},
		&cli.StringSliceFlag{Name: "transactional-id", Usage: "`TRANSACTIONAL-ID` that the ACL applies to"},
		&cli.BoolFlag{Name: "cluster", Usage: "the cluster: its brokers, users, ACLs and settings"},
		&cli.BoolFlag{Name: "prefix", Usage: "match all names that begin with the given names"},
	}
}

// roleFlags returns the flags that select the operations of a typical producer or consumer.
func roleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{
			Name: "producer",
			Usage: "write, describe and create on each --topic, --queue or --exchange; write and describe on each " +
				"--transactional-id",
		},
		&cli.BoolFlag{
			Name: "consumer", Usage: "read and describe on each --topic, --queue or --exchange; read on each --group",
		},
	}
}

// The operations of kafka-acls --producer and --consumer.
var (
	producerTopics = []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe, kmsg.ACLOperationCreate}
	producerTxns   = []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe}
	consumerTopics = []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationDescribe}
	consumerGroups = []kmsg.ACLOperation{kmsg.ACLOperationRead}
)

// principal returns the Kafka principal of a user. It accepts both alice and User:alice.
func principal(user string) string { return "User:" + strings.TrimPrefix(user, "User:") }

// nameFlags lists the resource flags that accept names. In ACLs, queues and exchanges have the resource type topic.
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

// aclResources returns the resources that the flags from resourceFlags select.
func aclResources(c *cli.Context) (out []meta.ACLResource, err error) {
	vhost := cmp.Or(c.String("vhost"), meta.DefaultVHost)
	for _, named := range nameFlags {
		for _, name := range c.StringSlice(named.flag) {
			switch {
			case name == "":
				return nil, base.Usagef("--%s is empty", named.flag)
			case name == "*" && c.Bool("prefix"):
				return nil, base.Usagef("* already matches every name; omit --prefix")
			case name != "*" && strings.HasSuffix(name, "*"):
				return nil, base.Usagef("to match names that begin with %s, use --%s %s --prefix",
					strings.TrimSuffix(name, "*"), named.flag, strings.TrimSuffix(name, "*"))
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

// wholeVHost returns the resource that covers all queues and exchanges of a virtual host. Names in the default virtual
// host have no prefix, so for that host the resource covers all names.
func wholeVHost(vhost string) meta.ACLResource {
	if vhost == meta.DefaultVHost {
		return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: "*"}
	}
	return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: meta.QueueName{VHost: vhost}.Resource(), Prefixed: true}
}

// aclOperations parses arguments such as "read" or "describe,alter-configs".
func aclOperations(args []string) (out []kmsg.ACLOperation, err error) {
	for _, arg := range args {
		for word := range strings.SplitSeq(arg, ",") {
			op, err := api.ParseOperation(word)
			if err != nil || op < kmsg.ACLOperationAll {
				return nil, base.Usagef("%q is not an operation; choose from %s",
					word, strings.Join(OperationWords(), ", "))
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

// chosenOperations returns the named operations, plus those that --producer and --consumer imply for a resource type.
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
		cmd.Aliases, cmd.Usage = []string{"add"}, "add ACLs that allow operations"
		cmd.Description = "The operations are those of Kafka: " + strings.Join(OperationWords(), ", ") + `.
The user * matches all users.

Topics, queues and exchanges share one set of ACL names, so an ACL for the exchange orders also applies to a topic or
queue with that name.

Examples:
  balsa acl allow shop --producer --topic orders
  balsa acl allow billing --consumer --topic orders --group billing
  balsa acl allow billing read --topic invoices- --prefix
  balsa acl allow mailer read --queue mails --vhost shop
  balsa acl allow shop write --exchange orders
  balsa acl allow shop all --vhost shop
  balsa acl allow '*' describe --topic '*'
  balsa acl allow ops alter,alter-configs --cluster --host 10.0.0.7`
	} else {
		cmd.Usage = "add ACLs that deny operations"
		cmd.Description = `A deny ACL overrides every allow ACL. It denies only the operations that it names, so a user
who is denied read may still describe.

Examples:
  balsa acl deny billing write --topic orders
  balsa acl deny '*' all --topic secret- --prefix --host 10.0.0.0/8`
	}
	return cmd
}

// newRules builds the ACLs that the arguments and flags describe.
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
		return nil, base.Usagef("specify a resource: --topic, --queue, --exchange, --vhost, --group, " +
			"--transactional-id or --cluster")
	case len(ops) == 0 && !c.Bool("producer") && !c.Bool("consumer"):
		return nil, base.Usagef("specify the operations for %s: --producer, --consumer, or operations such as read",
			args[0])
	}
	hosts := c.StringSlice("host")
	if len(hosts) == 0 {
		hosts = []string{"*"}
	}
	var rules []meta.ACL
	for _, r := range about {
		chosen := chosenOperations(c, r.Type, ops)
		if len(chosen) == 0 {
			return nil, base.Usagef("the given role implies no operation on the %s %s; name an operation such as read",
				api.EnumName(r.Type), r.Name)
		}
		for _, op := range chosen {
			for _, host := range hosts {
				rules = append(rules, meta.ACL{ACLResource: r, ACLRule: meta.ACLRule{Principal: principal(args[0]), Host: host, Operation: op, Allow: allow}})
			}
		}
	}
	return rules, checkNewRules(c, args[0], rules)
}

// aclRow is an ACL in the output, with the action that was taken on it.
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

// warnIfAuthorizerOff prints a warning if the brokers do not enforce ACLs.
func warnIfAuthorizerOff(ctx context.Context, c *cli.Context, adm operations.Client) {
	s := operations.ReadAccess(ctx, adm)
	if s != nil && s.Authorizer == api.AuthorizerOff {
		fmt.Fprintln(c.App.ErrWriter, "balsa: ACLs are not enforced until authorizer.class.name is set")
	}
}

func patternType(prefixed bool) kmsg.ACLResourcePatternType {
	if prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

// checkNewRules rejects new ACLs that would match nothing. The broker cannot reject all such ACLs, because users and
// queues can have almost any name. The commands that list and remove ACLs skip this check, so that existing mistakes
// can be cleaned up.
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
				return base.Usagef("a topic name cannot contain a comma; for several topics, use %s", several)
			}
			fmt.Fprintf(c.App.ErrWriter, "balsa: %q is treated as one name; for several names, use %s\n", name, several)
		}
	}
	for _, r := range rules {
		if err := r.CheckNew(); err != nil {
			return base.Usagef("%v", err)
		}
		applies := func(other meta.ACL) bool { return operationAppliesTo(other.Type, r.Operation) }
		if !r.Allow && !operationAppliesTo(r.Type, r.Operation) && !slices.ContainsFunc(rules, applies) {
			return base.Usagef("no request needs %s on a %s, so the rule would deny nothing",
				api.EnumName(r.Operation), api.EnumName(r.Type))
		}
	}
	return nil
}

// checkRuleUser rejects user names that look like mistakes. A name with the prefix "User:" is always accepted.
func checkRuleUser(user string) error {
	kind, name, _ := strings.Cut(user, ":")
	switch {
	case kind == "User" || user == "*":
	case strings.EqualFold(kind, "user") && name != "":
		return base.Usagef("%s matches no user; write %s or User:%s", user, name, name)
	case strings.Contains(user, "*") || (strings.Contains(user, ",") && !strings.Contains(user, "=")) || strings.TrimSpace(user) != user:
		return base.Usagef("a rule is for one user, or * for all users; if a user has the name %q, write %q",
			user, "User:"+user)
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
	return op == kmsg.ACLOperationAll || op == kmsg.ACLOperationDescribe ||
		slices.Contains(strings.Fields(operations[t]), api.EnumName(op))
}
