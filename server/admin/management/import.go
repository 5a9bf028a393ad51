package management

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/link"
)

// importError lists the definitions that could not be imported. All others were imported.
type importError struct{ what []string }

func (n *importError) Error() string {
	return fmt.Sprintf("%s could not be imported: %s",
		humanize.Plural(len(n.what), "definition"), strings.Join(n.what, "; "))
}

// DefinitionLists names the lists in a definitions file, in dependency order.
var DefinitionLists = []string{
	"vhosts", "users", "topic_permissions", "permissions", "global_parameters", "policies", "parameters", "exchanges",
	"queues", "bindings",
}

// originFields are the fields of a definitions file that only describe where it was exported.
var originFields = []string{
	"rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format", "original_cluster_name",
	"original_vhost_name", "explanation",
}

// vhostFields are the top-level fields that describe the virtual host in an export of a single virtual host.
var vhostFields = []string{"metadata", "description", "tags", "default_queue_type", "limits"}

// importConcurrency is the number of entries of a list that are imported concurrently.
const importConcurrency = 16

// ImportReport is the response to an import with the parameter report=true.
type ImportReport struct {
	NotTaken []string `json:"not_taken"` // one line for each entry that failed
	Skipped  []string `json:"skipped"`   // one line for each entry that was omitted on purpose
	Notes    []string `json:"notes"`     // remarks about entries that behave differently than in RabbitMQ
	// Refused lets a client that splits a file into several requests omit the entries that depend on failed ones.
	Refused Refused `json:"refused,omitempty"`
}

// ImportReview is the response to POST ReviewPath.
type ImportReview struct {
	Changes []string `json:"changes"` // one line for each change that needs the operator's consent
	// Collisions has one line for each entry whose name is in use. It needs the parameter collisions=true.
	Collisions []string `json:"collisions,omitempty"`
}

// ReviewPath takes the same requests as /api/definitions, and returns an ImportReview without importing anything.
const ReviewPath = "/api/import-review"

// newImporter reads the definitions file of a request.
func (a *handlers) newImporter(r *http.Request, vhost string) (*importer, error) {
	parts := map[string]json.RawMessage{}
	if err := decodeBody(r, &parts); err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, badRequest("the request has no definitions")
	}
	first, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("first-index"), "0"), 10, 30)
	if err != nil {
		return nil, badRequest("first-index must be a whole number from 0 to 1073741823")
	}
	renaming, err := renamingOf(r.URL.Query())
	if err != nil {
		return nil, badRequest(err.Error())
	}

	i := &importer{a: a, r: r, vhost: vhost, first: int(first)}
	if i.parts, i.report.Skipped, err = renaming.Apply(parts, vhost); err != nil {
		return nil, badRequest(err.Error())
	}
	i.confined = vhost != "" && r.URL.Query().Get("keep-vhosts") != "true"
	return i, nil
}

func (a *handlers) reviewDefinitions(r *http.Request, vhost string) (any, error) {
	i, err := a.newImporter(r, vhost)
	if err != nil {
		return nil, err
	}
	review := &ImportReview{Changes: i.review()}
	if r.URL.Query().Get("collisions") == "true" {
		review.Collisions = i.collisions()
	}
	review.Changes = append(review.Changes, i.reviewPolicies()...)
	return review, nil
}

// importDefinitions declares everything in a definitions file. An entry that fails does not stop the others.
func (a *handlers) importDefinitions(r *http.Request, vhost string) (any, error) {
	i, err := a.newImporter(r, vhost)
	if err != nil {
		return nil, err
	}
	if r.URL.Query().Get("change-users") != "true" {
		if changes := i.review(); len(changes) > 0 {
			return nil, &httpError{http.StatusConflict, "nothing was imported, because " + humanize.List(changes, 10) +
				". To accept that, add ?change-users=true, or run `balsa definitions import --yes`"}
		}
	}
	if err := i.run(); err != nil {
		return nil, err
	}
	switch {
	case r.URL.Query().Get("report") == "true":
		return &i.report, nil
	case len(i.report.NotTaken) > 0:
		return nil, &importError{i.report.NotTaken}
	}
	return noBody, nil
}

// importer holds the state of one import of a definitions file.
type importer struct {
	a     *handlers
	r     *http.Request
	vhost string                     // the default for entries without a virtual host
	parts map[string]json.RawMessage // the fields that are still to be imported
	// original is the virtual host from which the file was exported, or "" for the export of a cluster.
	original string
	// first is the index that the first entry of each list has in the original file. It is not 0 when a client splits a
	// large file into several requests.
	first int
	// confined imports every entry into vhost, whichever virtual host the entry names.
	confined bool
	// atStartup skips the entries of existing queues and exchanges, instead of checking that they are equivalent. It
	// also applies each user and permission only once (load_once.go).
	atStartup bool
	// pausesLinks imports shovels and upstreams without starting them, because their broker is still running them.
	pausesLinks bool
	// asClient makes each change with the client's own permissions, instead of those of an administrator.
	asClient bool

	// rankedVHosts are the virtual hosts whose policies the file may have changed, sorted.
	rankedVHosts []string

	mu     sync.Mutex // guards report and queues
	report ImportReport
	queues []meta.QueueName // the queues of the file
}

// run imports all parts, and fills in the report.
func (i *importer) run() error {
	if !i.asClient {
		sessionOf(i.r.Context()).Administer()
	}
	if err := i.ownVHost(); err != nil {
		return err
	}
	importList(i, "vhosts", importConcurrency, i.virtualHost)
	takeUser, takeTopicPermission, takePermission := i.user, i.topicPermission, i.permission
	if i.atStartup {
		takeUser, takeTopicPermission, takePermission = i.loadUser, i.loadTopicPermission, i.loadPermission
	}
	importList(i, "users", 1, takeUser)
	importList(i, "topic_permissions", 1, takeTopicPermission) // first, because they restrict the permissions
	importList(i, "permissions", 1, takePermission)
	importList(i, "global_parameters", importConcurrency, i.globalParameter)
	parameters, links := SplitLinks(i.parts["parameters"])
	i.parts["parameters"] = parameters
	i.importPolicies()
	importList(i, "exchanges", importConcurrency, i.exchange)
	importList(i, "queues", importConcurrency, i.queue)
	importList(i, "bindings", importConcurrency, i.binding)
	i.parts["parameters"] = links
	importList(i, "parameters", importConcurrency, i.link)
	i.noteTies()
	for _, name := range slices.Sorted(maps.Keys(i.parts)) {
		if !slices.Contains(originFields, name) {
			i.add(&i.report.NotTaken, name+": Balsa does not have this")
		}
	}
	slices.Sort(i.report.NotTaken)
	return nil
}

func (i *importer) add(to *[]string, line string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	*to = append(*to, line)
}

// vhostOf returns the virtual host for an entry that names the given one, or none.
func (i *importer) vhostOf(named string) string {
	if i.confined || named == "" {
		return i.vhost
	}
	return named
}

// checkConfined skips an entry that describes another virtual host, or grants access to it.
func (i *importer) checkConfined(named string) error {
	if named != "" && i.vhostOf(named) != named {
		return skip("this import changes only the virtual host " + i.vhost)
	}
	return nil
}

// chooseVHost chooses the default virtual host for entries that do not name one. This is the virtual host in the URL
// path, or else the virtual host that the file was exported from.
func (i *importer) chooseVHost() {
	_ = json.Unmarshal(i.parts["original_vhost_name"], &i.original) // most files lack this field
	i.vhost = cmp.Or(i.vhost, i.original, meta.DefaultVHost)
}

// ownVHost creates the default virtual host, with the properties that the file gives for it.
func (i *importer) ownVHost() error {
	i.chooseVHost()
	described := map[string]json.RawMessage{}
	for _, name := range vhostFields {
		if value, ok := i.parts[name]; ok {
			described[name] = value
			delete(i.parts, name)
		}
	}
	if len(described) == 0 && i.a.Node.Image().HasVHost(i.vhost) {
		return nil
	}
	b, err := json.Marshal(described)
	if err != nil {
		return err
	}
	v := virtualHost{Name: i.vhost}
	if err = decodeObject(b, &v); err == nil {
		err = i.virtualHost(&v)
	}
	if err != nil {
		i.add(&i.report.NotTaken, "vhosts "+i.vhost+": "+err.Error())
	}
	return nil
}

// skip is the error for an entry that is omitted on purpose.
type skip string

func (s skip) Error() string { return string(s) }

// entries removes a list from the parts that are still to be imported, and returns its entries.
func (i *importer) entries(list string) (entries []json.RawMessage) {
	raw := i.parts[list]
	delete(i.parts, list)
	if raw != nil && json.Unmarshal(raw, &entries) != nil {
		i.add(&i.report.NotTaken, list+": it is not a list")
	}
	return entries
}

// importList imports one list of the file.
func importList[T any](i *importer, list string, atOnce int, take func(*T) error) {
	var imports errgroup.Group
	imports.SetLimit(atOnce)
	for n, entry := range i.entries(list) {
		imports.Go(func() error {
			importEntry(i, list, n, entry, take)
			return nil
		})
	}
	_ = imports.Wait() // failures are in the report
}

// importEntry imports the entry with the index n, and reports whether it has failed. Entries are decoded separately, so
// that a malformed one does not fail the others.
func importEntry[T any](i *importer, list string, n int, entry json.RawMessage, take func(*T) error) (failed bool) {
	var one T
	err := cmp.Or(i.r.Context().Err(), decodeObject(entry, &one), i.checkReferences(list, entry))
	if err == nil {
		err = take(&one)
	}
	if err == nil {
		return false
	}

	line := EntryName(list, i.first+n, entry) + ": " + err.Error()
	if _, skipped := errors.AsType[skip](err); skipped {
		i.add(&i.report.Skipped, line)
		return false
	}
	i.refuse(list, entry)
	i.add(&i.report.NotTaken, line)
	return true
}

// EntryName identifies an entry of a definitions file in messages, even if the entry is malformed. An entry without a
// name is identified by its index, not its text, which may contain a password.
func EntryName(list string, index int, entry json.RawMessage) string {
	var e struct {
		Name, Component, User, Exchange, VHost, Source, Destination string
		Key                                                         string `json:"routing_key"`
	}
	_ = json.Unmarshal(entry, &e) // on an error, use the fields that could be decoded
	name := strings.TrimSpace(e.Component + " " + e.Name + e.User + " " + e.Exchange)
	if e.Source != "" || e.Destination != "" {
		name = fmt.Sprintf("%s -> %s (%s)", e.Source, e.Destination, e.Key)
	}
	if name == "" {
		return fmt.Sprintf("%s[%d]", list, index)
	}
	if e.VHost != "" && e.VHost != meta.DefaultVHost {
		name += " in vhost " + e.VHost
	}
	return fmt.Sprintf("%s %.1000s", list, name)
}

func (i *importer) virtualHost(v *virtualHost) error {
	if err := i.checkConfined(v.Name); err != nil {
		return err
	}
	if err := i.a.setVHost(i.r, v); err != nil {
		return err
	}
	if v.Tracing {
		i.add(&i.report.Notes, "vhosts "+v.Name+": tracing has no effect; `balsa queue trace` follows the messages of a queue")
	}
	return nil
}

// skipsPermission returns the reason for omitting a permission or a topic permission, or nil.
func (i *importer) skipsPermission(vhost, user string) error {
	img := i.a.Node.Image()
	switch {
	case user == "guest" && img.User(user) == nil:
		return skip("there is no user guest")
	case !img.HasScopes():
		return skip(fmt.Sprintf("this needs balsa.version %d; run `balsa feature upgrade` and import the file again",
			meta.ClosedLevel))
	}
	return i.checkConfined(vhost)
}

func (i *importer) permission(p *permission) error {
	if err := i.skipsPermission(p.VHost, p.User); err != nil {
		return err
	}
	p.VHost = i.vhostOf(p.VHost)
	notes, err := i.a.setPermission(i.r, p)
	if err == nil && i.a.Node.Image().User(p.User) == nil {
		notes = append(notes, "there is no such user; it applies to a certificate, token or later user of that name")
	}
	for _, note := range notes {
		i.add(&i.report.Notes, fmt.Sprintf("permissions %s in vhost %s: %s", p.User, p.VHost, note))
	}
	return err
}

func (i *importer) topicPermission(p *topicPermission) error {
	if err := i.skipsPermission(p.VHost, p.User); err != nil {
		return err
	}
	p.VHost = i.vhostOf(p.VHost)
	for _, note := range p.faults() {
		i.add(&i.report.Notes,
			fmt.Sprintf("topic_permissions %s %s in vhost %s: %s", p.User, p.Exchange, p.VHost, note))
	}
	return i.a.setTopicPermission(i.r, p)
}

func (i *importer) globalParameter(p *globalParameter) error {
	var list []any
	switch {
	case p.Name == clusterIDParameter, p.Name == clusterNameParameter, p.Name == "imported_definition_hash_value":
		return nil // these describe the exporting cluster
	case p.Name == "cluster_tags" && json.Unmarshal(p.Value, &list) == nil && len(list) == 0:
		return nil // every export of RabbitMQ 4 contains this empty list
	}
	return i.a.setGlobalParameter(i.r.Context(), p)
}

// componentParameter is an entry of the list "parameters".
type componentParameter struct {
	Component string          `json:"component"`
	VHost     string          `json:"vhost"`
	Name      string          `json:"name"`
	Value     json.RawMessage `json:"value"`
}

// parameter imports a parameter that is no operator policy, and defines no link.
func (i *importer) parameter(p *componentParameter) error {
	if p.Component == meta.LinkHostsComponent {
		key := meta.ParameterKey{Component: p.Component, VHost: i.vhostOf(p.VHost), Name: p.Name}
		changes, err := link.AllowHosts(i.a.Node.Image(), key, p.Value)
		if err != nil {
			return err
		}
		return i.a.setParameters(i.r.Context(), changes...)
	}
	if p.Component != meta.VHostLimit {
		return errNoPlugin(p.Component)
	}
	var values fields
	if err := json.Unmarshal(p.Value, &values); err != nil {
		return err
	}
	list, err := vhostLimits.parameters(i.vhostOf(p.VHost), values)
	if err != nil {
		return err
	}
	return i.a.setParameters(i.r.Context(), list...)
}

var errNoName = badRequest("it has no name")

// errReserved skips what RabbitMQ has created for itself or named for a client. Its own import skips these too.
const errReserved = skip("names that begin with amq. belong to the broker")

// lacksReserved reports whether a name is reserved for the broker, and no queue or exchange here has it.
func (i *importer) lacksReserved(vhost, name string) bool {
	img := i.a.Node.Image()
	return strings.HasPrefix(name, "amq.") && img.Exchange(vhost, name) == nil && img.Queue(vhost, name) == nil
}

func (i *importer) exchange(d *declaration) error {
	if d.Name == "" && d.Type == "" {
		return errNoName
	}
	if d.Name == "" {
		return nil // the default exchange
	}
	d.VHost = i.vhostOf(d.VHost)
	if i.lacksReserved(d.VHost, d.Name) {
		return errReserved
	}
	if i.atStartup && i.a.Node.Image().Exchange(d.VHost, d.Name) != nil {
		return nil
	}
	return i.a.declareExchange(i.r.Context(), d)
}

func (i *importer) queue(d *declaration) error {
	if d.Name == "" {
		return errNoName
	}
	d.VHost = i.vhostOf(d.VHost)
	if i.lacksReserved(d.VHost, d.Name) {
		return errReserved
	}
	i.mu.Lock()
	i.queues = append(i.queues, meta.QueueName{VHost: d.VHost, Name: d.Name})
	i.mu.Unlock()
	img := i.a.Node.Image()
	if t := img.Queue(d.VHost, d.Name); i.atStartup && t != nil && t.Queue != nil {
		return nil
	}

	// Some versions of RabbitMQ export a missing type as "undefined".
	if d.Arguments["x-queue-type"] == "undefined" {
		delete(d.Arguments, "x-queue-type")
	}
	if d.Type == "undefined" {
		d.Type = ""
	}

	// A queue gets the type in the file, even if its virtual host has another default type.
	usual := cmp.Or(img.VHostSettings(d.VHost).DefaultQueueType, i.a.Node.Config().AMQPDefaultQueueType())
	if d.Type != "" && d.Type != usual && d.Arguments["x-queue-type"] == nil {
		if d.Arguments == nil {
			d.Arguments = fields{}
		}
		d.Arguments["x-queue-type"] = d.Type
	}
	return i.a.declareQueue(i.r.Context(), d)
}

func (i *importer) binding(b *binding) error {
	switch {
	case b.TargetType != "" && b.TargetType != "queue" && b.TargetType != "exchange":
		return badRequest("destination_type must be queue or exchange")
	case b.Target == "":
		return badRequest("it has no destination")
	case b.Source == "" && b.Key == b.Target && b.TargetType != "exchange":
		return nil // every queue has this binding
	}
	b.VHost = i.vhostOf(b.VHost)
	if b.Source != defaultExchange && (i.lacksReserved(b.VHost, b.Source) || i.lacksReserved(b.VHost, b.Target)) {
		return errReserved
	}
	return i.a.addBinding(i.r.Context(), b)
}
