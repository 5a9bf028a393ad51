package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// unnamed stands for the name of a mirror in a check that has none. Messages then mention the file MIRROR.properties.
const unnamed = "MIRROR"

// checker examines a source with the requests that a mirror would send. It is used by one goroutine.
type checker struct {
	service *Service
	img     *meta.Image
	config  *config.Mirror
	name    string
	given   map[string]string // the settings without defaults
	source  *source
	topics  []*sourceTopic // the selected topics, by name
	all     map[string]*sourceTopic
	queues  []string // the selected topics that are queues, sorted
	report  api.MirrorCheck

	warnings   []api.CheckFinding // they follow the problems in the report
	oldest     map[int32][]probe  // the first offset of each partition with records, by leader
	registries []string           // the selected topics that hold a schema registry of Balsa
}

// Check examines the source of a mirror that need not exist, and changes nothing. It returns an error only for an
// invalid request. The client local connects to this cluster.
func (s *Service) Check(ctx context.Context, r api.MirrorCheckRequest, local *kgo.Client) (*api.MirrorCheck, error) {
	r.Name = cmp.Or(r.Name, unnamed)
	if err := errors.Join(meta.CheckMirrorName(r.Name), config.ValidateMirror(r.Settings)); err != nil {
		return nil, err
	}
	if err := checkRenaming(s.node.Image(), r.Settings); err != nil {
		return nil, err
	}
	c := &checker{
		service: s, img: s.node.Image(), config: config.ResolveMirror(r.Settings), name: r.Name,
		given: r.Settings, oldest: map[int32][]probe{},
		report: api.MirrorCheck{Topics: []api.CheckedTopic{}, Users: []string{}, Findings: []api.CheckFinding{}},
	}
	c.run(ctx, r.Settings, local)
	c.report.Findings = append(c.report.Findings, c.warnings...)
	return &c.report, nil
}

func (c *checker) problem(remedy, format string, args ...any) {
	c.report.Findings = append(c.report.Findings, finding(true, remedy, format, args...))
}

func (c *checker) warn(remedy, format string, args ...any) {
	c.warnings = append(c.warnings, finding(false, remedy, format, args...))
}

func finding(problem bool, remedy, format string, args ...any) api.CheckFinding {
	says := strings.TrimRight(fmt.Sprintf(format, args...), ".") + "." // An error at the end may have its own period.
	return api.CheckFinding{Problem: problem, Says: says, Remedy: remedy}
}

func (c *checker) run(ctx context.Context, settings map[string]string, local *kgo.Client) {
	var err error
	if c.source, err = c.service.tryConnection(ctx, c.name, settings, ""); err != nil {
		c.problem("", "The brokers cannot connect to the source: %v.", err)
		return
	}
	defer c.source.Close()
	c.report.ClusterID, c.report.Brokers = c.source.id, len(c.source.brokers)
	if c.source.id == c.img.ClusterID {
		c.problem("Use --from to name a broker of the other cluster.", "A cluster cannot mirror itself.")
		return
	}
	for _, step := range []func(context.Context) error{
		c.selectTopics, c.countOffsets, c.checkReading, c.checkSettings, c.measure, c.checkGroups, c.checkAccess,
	} {
		if err := step(ctx); err != nil {
			c.problem("", "The check could not be completed: %v.", c.source.explain(err))
			return
		}
	}
	c.checkNames()
	c.checkTeamPartitions()
	c.checkSchemas()
	c.checkCapacity(ctx, local)
	c.checkFormats(ctx)
}

// firstNames names the first few elements of a list, and counts the others.
func firstNames(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = humanize.Name(name)
	}
	return humanize.List(quoted, 10)
}

func (c *checker) selectTopics(ctx context.Context) error {
	all, err := c.source.topics(ctx)
	if err != nil {
		return err
	}
	c.all = all
	var gaps []api.MirrorNotice
	for _, name := range sortedKeys(all) {
		t := all[name]
		if t.internal || !c.config.CopiesTopic(name) {
			continue
		}
		if reason := c.source.names.refusesTopic(t.inSource); reason != "" {
			gaps = append(gaps, api.MirrorNotice{Kind: api.NoticeTopic, Name: name, Reason: reason})
			continue
		}
		c.topics = append(c.topics, t)
		c.report.Topics = append(c.report.Topics, api.CheckedTopic{Topic: name, Partitions: len(t.leaders)})
		c.report.Partitions += len(t.leaders)
	}

	c.reportGaps(gaps)
	if len(c.topics)+len(gaps) == 0 {
		c.warn("Check the patterns. The source lists only the topics on which its user has a permission.",
			"No topic matches, so the mirror would copy only topics that are created later.")
	}
	return nil
}

// countOffsets also shows whether this broker reaches all leaders of the source.
func (c *checker) countOffsets(ctx context.Context) error {
	starts, _ := c.source.offsets(ctx, c.topics, logStart)
	ends, err := c.source.offsets(ctx, c.topics, logEnd)
	if err != nil {
		c.problem("", "Some partitions cannot be copied now: %v.", c.source.explain(err))
	}
	for i, t := range c.topics {
		for p, leader := range t.leaders {
			if start, end := starts[t.name][p], ends[t.name][p]; start >= 0 && end > start {
				c.report.Topics[i].Offsets += end - start
				c.report.Offsets += end - start
				c.oldest[leader] = append(c.oldest[leader], probe{t, int32(p), start})
			}
		}
	}
	return ctx.Err()
}

// checkReading fetches from one partition of each topic, because only a fetch needs the permission READ.
func (c *checker) checkReading(ctx context.Context) error {
	byLeader, names := map[int32][]probe{}, map[meta.TopicID]string{}
	for _, t := range c.topics {
		if len(t.leaders) > 0 && t.leaders[0] >= 0 {
			byLeader[t.leaders[0]] = append(byLeader[t.leaders[0]], probe{topic: t})
			names[t.id] = t.inSource
		}
	}
	var refused []string
	for leader, probes := range byLeader {
		resp, err := c.source.ask(ctx, leader, probeRequest(probes, 1, 0))
		if err != nil {
			return err
		}
		for _, t := range resp.(*kmsg.FetchResponse).Topics {
			if len(t.Partitions) > 0 && t.Partitions[0].ErrorCode == kerr.TopicAuthorizationFailed.Code {
				refused = append(refused, cmp.Or(t.Topic, names[t.TopicID])) // Later versions name topics by ID.
			}
		}
	}
	if len(refused) > 0 {
		slices.Sort(refused)
		c.problem("Allow it READ on these topics, or leave them out with --exclude-topics.",
			"The source's user may not read %s.", firstNames(refused))
	}
	return nil
}

func (c *checker) checkSettings(ctx context.Context) error {
	var names []string
	for _, t := range c.topics {
		names = append(names, t.name)
	}
	settings, refused, err := c.source.settings(ctx, names)
	if err != nil {
		return err
	}
	if unknown := sortedKeys(refused); len(unknown) > 0 {
		c.lacks(api.NoticeTopic, unknown, "", "The settings of %s cannot be read: %v.",
			firstNames(unknown), refused[unknown[0]])
	}
	var oldFormat, tiered []string
	var gaps []api.MirrorNotice
	leftOut := map[string][]string{} // topics, by setting and reason
	for _, name := range sortedKeys(settings) {
		overrides, notices := usableSettings(settings[name], c.config, c.service.node.Config())
		for _, n := range notices {
			key := fmt.Sprintf("%s is not copied (%s)", humanize.Name(n.Name), n.Reason)
			leftOut[key] = append(leftOut[key], name)
		}
		if config.HoldsRegistry(overrides) {
			c.registries = append(c.registries, name)
		}
		queue, invalid := meta.ParseQueue(name, overrides)
		if reason := c.source.names.refusesQueue(queue, invalid); reason != "" && !isTemporary(queue) {
			gaps = append(gaps, api.MirrorNotice{Kind: api.NoticeTopic, Name: name, Reason: reason})
		} else if _, isQueue := overrides[meta.QueueConfig]; isQueue {
			c.queues = append(c.queues, name)
		}
		if version := valueOf(settings[name], "message.format.version"); isOldFormat(version) {
			oldFormat = append(oldFormat, name)
		}
		if isTiered(settings[name]) {
			tiered = append(tiered, name)
		}
	}
	c.reportGaps(gaps)
	for _, what := range sortedKeys(leftOut) {
		c.warn("", "The setting %s. This affects %s.", what, firstNames(leftOut[what]))
	}
	if len(oldFormat) > 0 {
		c.problem("Copy these topics with MirrorMaker 2, or raise message.format.version and wait for the retention.",
			"Records in a format before Kafka 0.11 cannot be copied: %s.", firstNames(oldFormat))
	}
	if len(tiered) > 0 {
		c.warn("Make sure that this cluster has room for their whole retention.",
			"The sizes leave out the records in tiered storage, which are copied too: %s.", firstNames(tiered))
	}
	if len(c.queues) > 0 && !c.source.hasLedgers(ctx, c.img) {
		c.warn(ledgersNeed+".",
			"These queues would be declared, but their messages are not copied: %s.", firstNames(c.queues))
	}
	return nil
}

func isOldFormat(version string) bool {
	return slices.ContainsFunc([]string{"0.8", "0.9", "0.10"},
		func(old string) bool { return strings.HasPrefix(version, old) })
}

func (c *checker) checkGroups(ctx context.Context) error {
	if !c.config.CopiesGroups() {
		return nil
	}
	r, groups, err := c.surveyGroups(ctx)
	if err != nil {
		c.problem("", "Some group offsets cannot be copied now: %v.", c.source.explain(err))
	}
	for _, g := range groups {
		if g.err == nil && slices.ContainsFunc(g.topics, c.config.CopiesTopic) {
			c.report.Groups++
		}
	}
	c.reportGaps(r.leftOut)
	return ctx.Err()
}

// checkAccess counts the ACLs, and finds the users that must be created.
func (c *checker) checkAccess(ctx context.Context) error {
	acls, leftOut, err := c.source.acls(ctx, c.config)
	switch {
	case !c.source.listsACLs:
		if c.config.CopiesACLs() {
			c.lacks(api.NoticeACL, []string{api.NoticeAll}, "", "%s", sentence(err))
		}
	case errors.Is(err, errNoACLs) && (c.config.CopiesACLs() || c.config.CopiesGroups()):
		c.lacks(api.NoticeACL, []string{api.NoticeAll}, "Allow it DESCRIBE on the cluster.",
			"The source's user may not describe the cluster, so it sees no ACLs, and may not see all groups.")
	case err != nil && !errors.Is(err, errNoACLs):
		return err
	}
	c.report.ACLs = len(acls)
	c.checkReach(acls)
	if err := c.service.checkSecurity(ctx, c.source, c.config); err != nil {
		c.problem("", "%s", sentence(err))
	}
	unlisted := unlistedNames(c.config, c.given[config.MirrorTopicsInclude], acls, c.all)
	known, err := c.source.unlistedTeamTopics(ctx, c.config, c.all)
	if err != nil {
		return err
	}
	hidden, err := c.source.hiddenTopics(ctx, union(unlisted, known))
	if err != nil {
		return err
	}
	c.reportGaps(withKnownTopics(hidden, known))
	if len(leftOut) > 0 {
		c.warn("", "%s would not be copied. The first is %s: %s.",
			humanize.Plural(len(leftOut), "ACL"), leftOut[0].Name, leftOut[0].Reason)
	}
	if enforced, _ := c.service.node.Config().Authorizer(); len(acls) > 0 && !enforced {
		c.warn("Set authorizer.class.name before clients move.", "This cluster does not deny what no ACL allows.")
	}
	if c.source.balsa && c.config.Definitions {
		definitions, err := c.source.api().MirrorDefinitions(ctx, 0)
		if err == nil {
			c.reportGaps(uncopied(c.img, definitions, c.config))
			c.checkPermissions(acls, definitions)
			return nil // The mirror copies the users with their credentials.
		}
		c.warn("Allow the source's user ALTER on the cluster, or set mirror.definitions.enable=false.",
			"Users, quotas and exchanges would not be copied: %v.", err)
	}
	c.checkOwners()
	c.checkQuotas(ctx)
	return c.findUsers(ctx, acls)
}

func (c *checker) findUsers(ctx context.Context, acls aclSet) error {
	users := map[string]bool{}
	for _, a := range acls {
		name, ok := strings.CutPrefix(a.Principal, "User:")
		if login := meta.PlainName(name); ok && login != "*" && login != c.source.names.login("ANONYMOUS") {
			users[name] = true
		}
	}
	// A source before Kafka 2.7 cannot list its users, so only those in ACLs are found.
	if resp, err := c.source.askAny(ctx, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()); err == nil {
		for _, u := range resp.(*kmsg.DescribeUserSCRAMCredentialsResponse).Results {
			// A user has the name that a rule for it would have.
			rule := meta.ACL{Name: meta.Qualify(c.config.SourceVHost, "*"), Principal: "User:" + u.User}
			if plain, ok := c.source.names.plainACL(rule, c.config.SourceVHost); ok {
				users[strings.TrimPrefix(c.source.names.localACL(plain).Principal, "User:")] = true
			}
		}
	}
	if here := c.img.Users; here != nil {
		maps.DeleteFunc(users, func(name string, _ bool) bool { return here.ByName.Get(name) != nil })
	}
	if c.config.Renames() {
		c.checkLogins(sortedKeys(users))
		return ctx.Err()
	}
	c.report.Users = append(c.report.Users, sortedKeys(users)...)
	if len(c.report.Users) > 0 {
		c.warn("Create those that authenticate with a password: balsa user create USER",
			"Passwords cannot be copied, and these users do not exist in this cluster: %s.", firstNames(c.report.Users))
	}
	return ctx.Err()
}

// checkNames finds the local topics that would keep the mirror from copying the source's.
func (c *checker) checkNames() {
	var taken []string
	for _, t := range c.topics {
		local := c.img.Topic(t.name)
		_, isQueue := slices.BinarySearch(c.queues, t.name)
		switch {
		case local == nil, isQueue && local.HasLedger(), local.Mirror != nil && local.Mirror.Name == c.name:
		case local.HoldsRegistry() && !local.Mirrored():
			c.lacks(api.NoticeTopic, []string{t.name}, ownRegistryAdvice(t.name)+".",
				"This cluster has its own schemas in the topic %s, so the source's would not be copied, and "+
					"the IDs in copied records could name the wrong schemas.", t.name)
		default:
			taken = append(taken, t.name)
		}
	}
	if len(taken) > 0 {
		c.lacks(api.NoticeTopic, taken, "Delete them in this cluster, or leave them out with --exclude-topics.",
			"These topics exist in this cluster, so they would not be copied: %s.", firstNames(taken))
	}
}
