package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var closeChromium = func() {}

// chromium starts the one browser of all tests. It can resolve no name, so it talks only to the brokers.
var chromium = sync.OnceValues(func() (context.Context, error) {
	allocator, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.StartTimeout(patience),
		chromedp.IgnoreCertErrors, // the secured cluster has an authority of its own
		chromedp.Flag("disable-background-networking", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE "+providerHost),
	)...)
	// The driver logs events of newer browsers that it does not know.
	ctx, cancel := chromedp.NewContext(allocator, chromedp.WithErrorf(func(string, ...any) {}))
	closeChromium = func() { cancel(); stop() }
	return ctx, chromedp.Do(ctx)
})

// look is how a visitor sees the pages.
type look struct {
	name          string
	width, height int64
	scheme        string
}

var (
	lightWide = look{"light-wide", 1280, 800, "light"}
	darkPhone = look{"dark-narrow", 390, 800, "dark"}
	looks     = []look{lightWide, {"dark-wide", 1280, 800, "dark"}, {"light-narrow", 390, 800, "light"}, darkPhone}
)

// tab is a window with cookies of its own. Its test fails if a page throws an error, breaks its security policy, opens a dialog or asks another host.
type tab struct {
	t    testing.TB
	ctx  context.Context
	root string
	look look

	mu     sync.Mutex
	faults []string
	other  string // the root of another site that the tab may ask
}

// visits lets the tab ask one other site.
func (b *tab) visits(root string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.other = root
}

func (b *tab) mayAsk(url string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.HasPrefix(url, b.root+"/") || strings.HasPrefix(url, b.other+"/") || strings.HasPrefix(url, "data:")
}

func newTab(t testing.TB, root string, l look) *tab {
	t.Helper()
	for _, program := range []string{"chromium", "kcat"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is missing: apt-get install %[1]s", program)
		}
	}
	browser, err := chromium()
	testkit.Must(t, err)
	profile, err := chromedp.CallBrowser(browser, target.CreateBrowserContext, target.CreateBrowserContextParams{})
	testkit.Must(t, err)
	window, err := chromedp.CallBrowser(browser, target.CreateTarget, target.CreateTargetParams{
		URL: "about:blank", BrowserContextID: profile.BrowserContextID, NewWindow: new(true),
	})
	testkit.Must(t, err)
	b := &tab{t: t, root: root}
	ctx, cancel := chromedp.NewContext(browser, chromedp.WithTargetID(window.TargetID), chromedp.WithListener(b.listen))
	b.ctx = ctx
	t.Cleanup(func() {
		if t.Failed() {
			b.picture("failed")
		}
		cancel()
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, fault := range b.faults {
			t.Error(fault)
		}
	})
	focus := send(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	testkit.Must(t, chromedp.Do(ctx, focus))
	b.setLook(l)
	return b
}

func (b *tab) listen(event any) {
	fault := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		fault = "a script threw " + (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error()
	case *page.EventJavascriptDialogOpening:
		fault = "a dialog says " + e.Message
		go chromedp.Do(b.ctx, send(page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{}))
	case *cdplog.EventEntryAdded:
		if strings.Contains(e.Entry.Text, "Content Security Policy") {
			fault = e.Entry.Text
		}
	case *network.EventRequestWillBeSent:
		if !b.mayAsk(e.Request.URL) {
			fault = "a request for " + e.Request.URL
		}
	}
	if fault != "" {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.faults = append(b.faults, fault)
	}
}

// step is an action without a result.
type step = chromedp.Action[chromedp.Void]

// send returns a step that sends a command of the browser's protocol.
func send[P, R any](command cdp.Command[P, R], params P) step {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, command, params)
		return err
	})
}

func (b *tab) try[T any](action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func (b *tab) get[T any](action chromedp.Action[T]) T {
	b.t.Helper()
	result, err := b.try(action)
	testkit.Must(b.t, err)
	return result
}

func (b *tab) run(steps ...step) {
	b.t.Helper()
	b.get(chromedp.Steps(steps...))
}

func (b *tab) setLook(l look) {
	b.t.Helper()
	b.look = l
	size := emulation.SetDeviceMetricsOverrideParams{Width: l.width, Height: l.height, DeviceScaleFactor: 1}
	media := emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: l.scheme}},
	}
	b.run(send(emulation.SetDeviceMetricsOverride, size), send(emulation.SetEmulatedMedia, media))
}

// eval calls a function of JavaScript. It works while the scripts of pages are switched off.
func eval[T any](b *tab, function string, args ...any) T {
	b.t.Helper()
	j, err := json.Marshal(append([]any{}, args...))
	testkit.Must(b.t, err)
	return b.get(chromedp.Evaluate[T](fmt.Sprintf("(%s)(...%s)", function, j)))
}

// navigate does something that leads to another page, and returns the status of that page when it has loaded.
func (b *tab) navigate(action step) int64 {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	response, err := chromedp.RunResponse(ctx, action)
	testkit.Must(b.t, err)
	return response.Status
}

func (b *tab) arrived(status int64) {
	b.t.Helper()
	if status != http.StatusOK {
		b.t.Fatalf("%s: %d\n%s", eval[string](b, "() => location.href"), status, b.text("main"))
	}
}

func (b *tab) open(path string) {
	b.t.Helper()
	b.arrived(b.navigate(chromedp.Navigate(b.root + path)))
}

// press clicks the link or the button that has a text, in the first of the elements of a selector that has one. It must be in sight. One script finds
// and clicks it, so no update of the page comes between.
func (b *tab) press(selector, text string) int64 {
	b.t.Helper()
	return b.navigate(chromedp.Func(func(context.Context, *chromedp.Target) error {
		if !eval[bool](b, `(selector, text) => {
			const found = [...document.querySelectorAll(selector)].flatMap(e => [...e.querySelectorAll("a, button")]).find(e => e.textContent.trim() === text);
			found?.scrollIntoView({block: "center", inline: "center"});
			const box = found?.getClientRects()[0];
			if (!box || !found.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))) return false;
			found.click();
			return true;
		}`, selector, text) {
			return fmt.Errorf("%s has no %q in sight: %s", selector, text, b.text("body"))
		}
		return nil
	}))
}

// click follows links and buttons of the page's content, one after the other.
func (b *tab) click(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.arrived(b.press("main", text))
	}
}

// section goes to a section of the navigation, and clicks on from there.
func (b *tab) section(name string, texts ...string) {
	b.t.Helper()
	b.arrived(b.press("header", name))
	b.click(texts...)
}

// fill sets fields of a form: names and values in turn.
func (b *tab) fill(fields ...string) {
	b.t.Helper()
	for i := 0; i < len(fields); i += 2 {
		got := eval[string](b, `(name, value) => {
			const field = document.querySelector("main [name='" + name + "']:not([type=hidden])");
			if (field.type === "checkbox") field.checked = true; else field.value = value;
			return field.value;
		}`, fields[i], fields[i+1])
		if got != fields[i+1] {
			b.t.Fatalf("the field %s does not take %q", fields[i], fields[i+1])
		}
	}
}

// texts returns the text of each element of a selector.
func (b *tab) texts(selector string) []string {
	b.t.Helper()
	return eval[[]string](b, `selector => [...document.querySelectorAll(selector)].map(e => (e.innerText ?? e.textContent).trim())`, selector)
}

func (b *tab) text(selector string) string {
	b.t.Helper()
	return strings.Join(b.texts(selector), "\n")
}

// shows waits until the text of the elements matches a regular expression. It does not load the page again.
func (b *tab) shows(selector, pattern string) {
	b.t.Helper()
	want := regexp.MustCompile(pattern)
	until(b.t, selector+" shows "+pattern, func() error {
		if got := b.text(selector); !want.MatchString(got) {
			return fmt.Errorf("it shows:\n%s", got)
		}
		return nil
	})
}

// inspect checks what holds for every page, and takes its picture.
func (b *tab) inspect(name string) {
	b.t.Helper()
	faults := eval[[]string](b, `dark => {
		const faults = [], root = document.documentElement;
		if (root.scrollWidth > root.clientWidth) faults.push("it is wider than the window: " + root.scrollWidth);
		if ((getComputedStyle(document.body).backgroundColor.match(/\d+/)[0] < 128) !== dark) faults.push("it has the other colour scheme");
		if (document.querySelectorAll("h1").length !== 1) faults.push("it has not exactly one h1");
		for (const e of document.querySelectorAll("input:not([type=hidden]), select, textarea"))
			if (!e.labels.length && !e.ariaLabel) faults.push(e.name + " has no label");
		return faults;
	}`, b.look.scheme == "dark")
	for _, fault := range faults {
		b.t.Errorf("%s, %s: %s", name, b.look.name, fault)
	}
	b.picture(name)
}

func (b *tab) picture(name string) {
	if *pictures == "" {
		return
	}
	png, err := b.try(func(ctx context.Context, t *chromedp.Target) ([]byte, error) {
		if _, err := chromedp.Evaluate[chromedp.Void]("scrollTo(0, 0)")(ctx, t); err != nil {
			return nil, err
		}
		shot, err := cdp.Call(ctx, t, page.CaptureScreenshot, page.CaptureScreenshotParams{OptimizeForSpeed: new(true)})
		return shot.Data, err
	})
	folder := filepath.Join(*pictures, strings.ReplaceAll(strings.TrimPrefix(b.t.Name(), "Test"), "/", "-"))
	if err = errors.Join(err, os.MkdirAll(folder, 0o755), os.WriteFile(filepath.Join(folder, name+"."+b.look.name+".png"), png, 0o644)); err != nil {
		b.t.Error(err)
	}
}
