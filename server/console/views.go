package console

import (
	"math"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
)

// view is a read-only page of the console. GET /v1/console/NAME returns the result of the view's read function as JSON,
// and GET /console/NAME renders the same result with the template NAME.html.
type view struct {
	name    string
	section string // the section of the navigation bar
	title   string // if the first parameter is required, its value is shown before the title
	about   string
	params  []field
	records bool // the view shows message contents or schemas
	always  bool // the view works even while the broker does not serve clients
	// maxPause is the longest pause between two updates of an open page. It is 0 if the page is not live.
	maxPause time.Duration
	reader
}

type reader struct {
	read   func(*visit) (any, error)
	answer reflect.Type
}

func reads[T any](f func(*visit) (*T, error)) reader {
	return reader{func(v *visit) (any, error) { return f(v) }, reflect.TypeFor[T]()}
}

// Parameters that several views and actions have.
var (
	topicParam    = field{name: "topic", label: "Topic", required: true, kind: fixed}
	groupParam    = field{name: "group", label: "Group", required: true, kind: fixed}
	queueParam    = field{name: "queue", label: "Queue", required: true, kind: fixed}
	exchangeParam = field{name: "exchange", label: "Exchange", required: true, kind: fixed}
	vhostParam    = field{name: "vhost", label: "Virtual host", help: "The default is /.", kind: fixed}
	filterParam   = field{name: "q", help: "Only names that contain this text."}
	pageParam     = field{name: "page", help: "The page number, from 1."}
)

func views() []*view {
	const fast, slow = 5 * time.Second, 30 * time.Second
	return append([]*view{
		{
			name: "overview", section: "overview", title: "Overview", about: "The diagnosis of the cluster, its brokers and its rates.",
			always: true, maxPause: fast, reader: reads(readOverview),
		},
		{
			name: "topics", section: "topics", title: "Topics", about: "Topics with size, rates and retention.", maxPause: slow, reader: reads(readTopics),
			params: topicSorting.params(filterParam, pageParam,
				field{name: "internal", help: "true: with internal topics."},
				field{name: "hide-queues", help: "true: without the topics that store queues. Streams remain."},
			),
		},
		{
			name: "topic", section: "topics", title: "Partitions", about: "The partitions of a topic, and how far their followers are behind.",
			maxPause: slow, reader: reads(readTopic), params: []field{topicParam, pageParam},
		},
		{
			name: "topic-groups", section: "topics", title: "Groups", about: "The groups that read a topic, with their lag in it.",
			maxPause: slow, reader: reads(readTopicGroups), params: topicGroupSorting.params(topicParam, pageParam),
		},
		{
			name: "messages", section: "topics", title: "Messages", about: "Records of a topic, each with the beginning of its value.",
			records: true, maxPause: slow, reader: reads(readMessages), params: messagesParams,
		},
		{
			name: "message", section: "topics", title: "Message", about: "One record.", records: true, reader: reads(readMessage), params: messageParams,
		},
		{
			name: "settings", section: "operations", title: "Settings", about: "The settings of a topic or a broker, and where each value comes from.",
			reader: reads(readSettings), params: []field{
				{name: "topic"},
				{name: "broker", help: "The default, without a topic, is the responding broker."},
				filterParam,
				{name: "all", help: "true: the page also shows settings without effect. The JSON always has them."},
			},
		},
		backupsView(),
		{
			name: "groups", section: "groups", title: "Groups", about: "Groups with their state and lag.", maxPause: slow, reader: reads(readGroups),
			params: groupSorting.params(filterParam, pageParam),
		},
		{
			name: "group", section: "groups", title: "Group", about: "The members of a group, and its lag in the last hour.", maxPause: slow, reader: reads(readGroup),
			params: []field{groupParam, pageParam},
		},
		{
			name: "queues", section: "queues", title: "Queues", about: "The queues, exchanges and bindings of a virtual host.", maxPause: slow, reader: reads(readQueues),
			params: queueSorting.params(vhostParam, filterParam, pageParam),
		},
		{
			name: "queue", section: "queues", title: "Queue", about: "A queue with its consumers, its bindings, and its length and rates in the last hour.", maxPause: slow, reader: reads(readQueue),
			params: []field{queueParam, vhostParam},
		},
		{
			name: "peek", section: "queues", title: "Peek", about: "The messages that a queue delivers next. They stay in it.", records: true, reader: reads(readPeek),
			params: []field{queueParam, vhostParam, {name: "count", help: "1 to 100. The default is 10."}},
		},
		{
			name: "find", section: "queues", title: "Find", about: "Messages in the log of a queue, with their state and what has happened to them.",
			records: true, reader: reads(readFind), params: findParams,
		},
		{
			name: "dead-letters", section: "queues", title: "Dead letters", records: true, reader: reads(readDeadLetters),
			about:  "The dead letters that a queue has sent or received.",
			params: deadLetterSorting.params(queueParam, vhostParam, field{name: "count", help: "How many messages are examined, 1 to 1000. The default is 100."}),
		},
		{
			name: "exchanges", section: "queues", title: "Exchanges", about: "The exchanges of a virtual host.", reader: reads(readExchanges),
			params: exchangeSorting.params(vhostParam, filterParam, pageParam),
		},
		{
			name: "exchange", section: "queues", title: "Exchange", about: "An exchange with its bindings.", reader: reads(readExchange),
			params: bindingSorting.params(exchangeParam, vhostParam, pageParam),
		},
		{
			name: "policies", section: "queues", title: "Policies", about: "The policies of a virtual host.", reader: reads(readPolicies),
			params: policySorting.params(vhostParam, filterParam, pageParam),
		},
		{
			name: "links", section: "queues", title: "Links", maxPause: slow, reader: reads(readLinks),
			about:  "The shovels and federation links of a virtual host, and their definitions.",
			params: []field{vhostParam, filterParam, pageParam},
		},
		{
			name: "rabbitmq-mirror", section: "queues", title: "Mirror of RabbitMQ", maxPause: slow,
			reader: reads(readMove), params: []field{mirrorParam, pageParam},
			about: "A mirror of RabbitMQ with its queues, and the clients of the source.",
		},
		{
			name: "connections", section: "clients", title: "Connections", about: "The connections of clients to all brokers.",
			maxPause: slow, reader: reads(readConnections), params: connectionParams,
		},
		{
			name: "connection", section: "clients", title: "Connection", about: "A connection with its channels.",
			maxPause: slow, reader: reads(readConnection), params: []field{connectionParam, brokerParam, pageParam},
		},
		{
			name: "users", section: "clients", title: "Users", about: "The users who log in with a password.", reader: reads(readUsers),
			params: userSorting.params(filterParam, pageParam),
		},
		{
			name: "acls", section: "clients", title: "ACLs", about: "The access control rules.", reader: reads(readACLs),
			params: aclSorting.params(field{name: "user", help: "Only the rules that name this user."}, filterParam, pageParam),
		},
		{
			name: "operations", section: "operations", title: "Operations", about: "Reassignments with their progress, and the state of each broker.",
			maxPause: fast, reader: reads(readOperations), params: []field{pageParam},
		},
		{
			name: "broker", section: "operations", title: "Broker", about: "A broker with its load and memory.",
			maxPause: fast, reader: reads(readBroker), params: []field{brokerParam},
		},
		{
			name: "mirrors", section: "operations", title: "Mirrors", about: "The mirrors with their progress.",
			maxPause: fast, reader: reads(readMirrors),
		},
		{
			name: "mirror", section: "operations", title: "Mirror", about: "A mirror with its topics and groups.",
			maxPause: fast, reader: reads(readMirror), params: []field{mirrorParam, pageParam},
		},
		{
			name: "plan", section: "operations", title: "Plan", about: "The moves that would balance the cluster.", reader: reads(readPlan),
			params: []field{
				{name: "topic", help: "Balance only this topic, which can be a pattern."},
				{name: "exclude", help: "Brokers to exclude, such as 3,4."},
				measureField, pageParam,
			},
		},
		{name: "quotas", section: "operations", title: "Quotas", about: "The quotas of users, clients and addresses.", reader: reads(readQuotas), params: []field{pageParam}},
		usageView(), sharesView(), rolesView(),
		{name: "search", section: "manual", title: "Search", about: "The sections of the manual that match a search.", always: true, reader: reads(readSearch), params: []field{{name: "q", help: "The words to search for."}}},
	}, slices.Concat(vhostViews(), schemaViews())...)
}

// load checks the request and reads the data of the view.
func (w *view) load(v *visit) (data any, err error) {
	if err := checkFields(w.params, v.query); err != nil {
		return nil, err
	}
	if err := v.confine(w.name, w.params, v.query); err != nil {
		return nil, err
	}
	if w.records {
		if err := v.mayRead(); err != nil {
			return nil, err
		}
	}
	err = v.run(viewTime, func() error {
		if !w.always && !v.serves() {
			return errStarting
		}
		if w.records {
			release, err := v.reserveRead()
			if err != nil {
				return err
			}
			defer release()
		}
		data, err = w.read(v)
		return err
	})
	return data, err
}

func (w *view) serveJSON(out http.ResponseWriter, v *visit) error {
	data, err := w.load(v)
	if err == nil {
		writeJSON(out, http.StatusOK, data)
	}
	return err
}

func (w *view) servePage(out http.ResponseWriter, v *visit) error {
	data, err := w.load(v)
	switch {
	case err == nil:
		v.render(out, http.StatusOK, w.page(v, data))
	case statusOf(err) == http.StatusBadRequest && len(w.params) > 0:
		w.showCorrection(out, v, err)
	default:
		return err
	}
	return nil
}

func (w *view) page(v *visit, data any) *page {
	p := &page{Template: w.name, Title: w.title, Section: w.section, D: data, v: v, JSON: jsonRoot + w.name + queryText(v.query)}
	if len(w.params) > 0 && w.params[0].required {
		p.Title = v.query.Get(w.params[0].name) + " · " + p.Title
	}
	if i := slices.IndexFunc(w.params, func(f field) bool { return f.name == "sort" }); i >= 0 {
		p.sort = w.params[i]
	}
	if v.query.Get("topic") != "" && w.name == "settings" {
		p.Section = "topics"
	}
	if d, ok := data.(interface{ isStatic() bool }); w.maxPause > 0 && (!ok || !d.isStatic()) {
		p.Live = pageRoot + "live/" + w.name + queryText(v.query)
	}
	return p
}

// Partial is embedded in views that show partial data when some brokers fail or refuse a request.
type Partial struct {
	Problems []string `json:"problems,omitempty"`
}

const maxProblems = 5

func (p *Partial) note(err error) {
	if err == nil {
		return
	}
	for line := range strings.Lines(err.Error()) { // errors.Join puts each error on its own line
		if line = sentence(strings.TrimSpace(line)); len(p.Problems) < maxProblems && !slices.Contains(p.Problems, line) {
			p.Problems = append(p.Problems, line)
		}
	}
}

// Paging identifies the page of a long list that a view shows.
type Paging struct {
	Page  int `json:"page"` // from 1
	Pages int `json:"pages"`
	Total int `json:"total"` // entries on all pages
}

// pageOf returns the page of a list that the parameter page selects. A number past the end selects the last page.
func pageOf[T any](v *visit, all []T, size int) ([]T, Paging, error) {
	n, err := number(v.query, "page", 1, 1, math.MaxInt32)
	if err != nil {
		return nil, Paging{}, err
	}
	p := Paging{Pages: max(1, (len(all)+size-1)/size), Total: len(all)}
	p.Page = min(int(n), p.Pages)
	return append([]T{}, all[(p.Page-1)*size:min(len(all), p.Page*size)]...), p, nil
}

// matchesFilter reports whether a name matches the page's filter.
func (v *visit) matchesFilter(name string) bool {
	filter := strings.TrimSpace(v.query.Get("q"))
	return filter == "" || strings.Contains(strings.ToLower(name), strings.ToLower(filter))
}
