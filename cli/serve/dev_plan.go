package serve

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/server"
)

// devPlan derives the settings of each broker of balsa dev from the user's settings and the data directory.
type devPlan struct {
	dir      string
	namedDir string            // dir as an absolute path if --data-dir gave it; otherwise empty
	secured  string            // the directory with the certificates; empty without --secure
	opens    bool              // --secure=false was given
	size     int               // the highest broker ID
	offset   int               // added to every default port
	given    map[string]string // the settings from the file, the environment and the flags
	log      io.Writer
	memory   *server.ProcessMemory
	image    *container.Container // nil outside the image
	open     bool                 // the open defaults of the image apply
	reported sync.Map             // the lists of ports that openPorts has printed
}

func newDevPlan(c *cli.Context) (*devPlan, error) {
	p := &devPlan{dir: devDir(c), size: c.Int("nodes"), offset: c.Int("port-offset"), log: c.App.ErrWriter}
	if p.size < 1 || p.size > maxDevNodes {
		return nil, base.Usagef("--nodes must be 1 to %d, not %d", maxDevNodes, p.size)
	}
	if p.offset < 0 || p.offset > math.MaxUint16 {
		return nil, base.Usagef("--port-offset must be 0 to %d, not %d", math.MaxUint16, p.offset)
	}
	if c.IsSet("data-dir") {
		absolute, err := filepath.Abs(p.dir)
		if err != nil {
			return nil, err
		}
		p.namedDir = absolute
	}
	switch stored := p.storedSize(); {
	case !c.IsSet("nodes"):
		p.size = cmp.Or(stored, p.size)
	case p.size < stored:
		p.warn("--nodes %d is ignored, because %s has the data of %d brokers; for a new cluster, choose another "+
			"--data-dir", p.size, p.dir, stored)
		p.size = stored
	}
	switch dir := filepath.Join(p.dir, "secure"); {
	case c.Bool("secure"):
		p.secured = dir
	case c.IsSet("secure"):
		p.opens = true
	case exists(dir) && p.isClosed():
		p.secured = dir
		p.warn("this cluster ran with --secure before, and stays secured; --secure=false opens it")
	}
	if err := p.readSettings(c); err != nil {
		return nil, err
	}
	if err := p.inspectContainer(); err != nil {
		return nil, err
	}
	if p.secured != "" {
		return p, p.writeCertificates()
	}
	return p, nil
}

// isClosed reports whether the stored cluster needs its security settings.
func (p *devPlan) isClosed() bool {
	record, found, _ := datadir.ReadSecurity(vfs.OS(), p.brokerDir(1)) // The broker reports an error when it starts.
	if found {
		return record.Closed && record.OwnLogin
	}
	private, _ := container.HasSecuredData(os.DirFS(p.brokerDir(1)), ".")
	return private
}

// storedSize returns the highest ID of a broker with data. It returns 0 if no cluster has formed in the directory, as
// after a first start that failed.
func (p *devPlan) storedSize() int {
	size, formed := 0, false
	for id := 1; id <= maxDevNodes; id++ {
		identity, err := datadir.Read(vfs.OS(), p.brokerDir(id))
		if !errors.Is(err, fs.ErrNotExist) { // The broker reports any other error when it starts.
			size = id
			formed = formed || identity.ClusterID != ""
		}
	}
	if !formed {
		return 0
	}
	return size
}

// readSettings loads the user's settings, and warns about those that cannot apply.
func (p *devPlan) readSettings(c *cli.Context) (err error) {
	// An advertised address without a name takes the name of --kafka-listen, if that flag is set.
	flag := "kafka-advertise"
	if c.IsSet("kafka-listen") {
		flag = "kafka-listen"
	}
	if p.secured != "" && c.IsSet(flag) {
		named, err := nameListeners(flag, c.String(flag), SecureListener, nil)
		if err != nil {
			return err
		}
		if err := c.Set(flag, named); err != nil {
			return err
		}
	}
	if p.given, err = staticSettings(c); err != nil {
		return err
	}
	for _, setting := range []string{"node.id", "balsa.join", "balsa.bootstrap.expect"} {
		if p.isGiven(setting) {
			p.warn("%s is ignored, because balsa dev sets it for each broker", setting)
		}
	}
	if p.isGiven("log.dirs") && !c.IsSet("data-dir") {
		p.warn("log.dirs is ignored; use --data-dir")
	}
	if os.Getenv("BALSA_SECURE") != "" {
		p.warn("BALSA_SECURE is ignored; balsa dev --secure creates its own certificates")
	}
	p.given["balsa.log.level"] = cmp.Or(p.given["balsa.log.level"], c.String("log-level"))
	return nil
}

// writeCertificates prepares the directory p.secured for the brokers' addresses.
func (p *devPlan) writeCertificates() error {
	var brokers, hosts []string
	for id := 1; id <= p.size; id++ {
		at, err := p.addresses(id)
		if err != nil {
			return err
		}
		hosts = append(hosts, hostOf(cmp.Or(at["balsa.cluster.advertise"], at["balsa.cluster.listen"])))
		for i, listener := range config.SplitList(at["advertised.listeners"] + "," + at["listeners"]) {
			_, address, _ := strings.Cut(listener, "://")
			hosts = append(hosts, cmp.Or(hostOf(localAddress(address)), "localhost"))
			if i == 0 {
				brokers = append(brokers, address)
			}
		}
	}
	if len(brokers) == 0 {
		return base.Usagef("listeners: at least one listener is needed")
	}
	return secureDev(p.secured, brokers, hosts)
}

// options returns the options of a broker that is about to start.
func (p *devPlan) options(id int) (server.Options, error) {
	static := maps.Clone(p.given)
	var join []string
	for other := 1; other <= max(p.size, id); other++ {
		at, err := p.addresses(other)
		if err != nil {
			return server.Options{}, err
		}
		if other == id {
			p.adjustAMQP(at, id)
			p.adjustRocketMQ(at, id)
			p.adjustGRPC(at, id)
			maps.Copy(static, at)
		} else {
			join = append(join, cmp.Or(at["balsa.gossip.advertise"], at["balsa.gossip.listen"]))
		}
	}
	allowZeroMQ(static, id)
	static["node.id"] = strconv.Itoa(id)
	static["log.dirs"] = p.brokerDir(id)
	static["balsa.join"] = strings.Join(join, ",")
	static["balsa.bootstrap.expect"] = strconv.Itoa(len(join) + 1)
	if p.secured != "" {
		if err := ApplySecureDefaults(p.secured, static); err != nil {
			return server.Options{}, err
		}
	}
	if p.open {
		p.openPorts(id, static)
	}
	var account server.Account
	if p.image != nil {
		account = server.Account(p.image.Account)
		if err := p.image.Protect(static); err != nil {
			return server.Options{}, base.Usagef("%v", err)
		}
	}
	b, err := config.NewBroker(static)
	if err != nil {
		return server.Options{}, base.Usagef("%v", err)
	}
	for _, listener := range b.Listeners() {
		if name, _, _ := strings.Cut(listener, "://"); p.secured != "" && b.IsOpen(config.Listener{Name: name}) {
			return server.Options{}, base.Usagef("--secure: listeners has %s, which requires no authentication; "+
				"name it %s", listener, SecureListener)
		}
	}
	o := serverOptions(b)
	o.Memory, o.Account = p.memory, account
	o.Dev = true
	o.DropSecurity = p.opens
	o.DevDir = p.namedDir
	o.Logger, o.Tail = server.NewLogger(b, logStream(p.log))
	return o, nil
}

func (p *devPlan) isGiven(setting string) bool {
	_, given := p.given[setting]
	return given
}

func (p *devPlan) brokerDir(id int) string { return filepath.Join(p.dir, "broker-"+strconv.Itoa(id)) }

func (p *devPlan) warn(format string, args ...any) {
	fmt.Fprintf(p.log, "balsa: warning: %s\n", fmt.Sprintf(format, args...))
}
