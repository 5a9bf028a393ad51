package image

import (
	"context"
	"crypto/rand"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// clientCommand is the argument that makes the test binary call runClients.
const clientCommand = "clients"

func clientProcess(t testing.TB, targets []string) *exec.Cmd {
	cmd := exec.Command(value(os.Executable())(t), append([]string{clientCommand}, targets...)...)
	cmd.Env = []string{"HOME=" + t.TempDir()} // RocketMQ's client writes logs there.
	return cmd
}

// runClients uses each target, which has the form PROTOCOL=ADDRESS, and returns an exit code. The clients end with the
// process.
func runClients(targets []string) int {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	clients := map[string]func(ctx context.Context, address, name string) error{
		"kafka": useKafka, "amqp": useAMQP, "rocketmq": useRocketMQ, "console": useConsole, "closed": expectClosed,
		"login":    useLogin,
		"password": changePassword, "python": usePython,
	}
	for _, target := range targets {
		protocol, address, _ := strings.Cut(target, "=")
		if err := clients[protocol](ctx, address, rand.Text()); err != nil {
			fmt.Println(target, err)
			return 1
		}
	}
	return 0
}

// useKafka consumes in a group, so that the coordinator's address is needed too.
func useKafka(ctx context.Context, address, name string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name}).FirstErr(); err != nil {
		return err
	}
	if cl, err = kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name)); err != nil {
		return err
	}
	if fetches := cl.PollFetches(ctx); fetches.NumRecords() != 1 {
		return fmt.Errorf("%d records: %v", fetches.NumRecords(), fetches.Errors())
	}
	return nil
}

func useAMQP(ctx context.Context, address, name string) error {
	conn, err := amqp.Dial("amqp://" + address)
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
		return err
	}
	if err := ch.PublishWithContext(ctx, "", name, false, false, amqp.Publishing{Body: []byte(name)}); err != nil {
		return err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, name, "", true, false, false, false, nil)
	if err != nil {
		return err
	}
	if d := <-deliveries; string(d.Body) != name {
		return fmt.Errorf("received %q", d.Body)
	}
	return nil
}

func useRocketMQ(ctx context.Context, address, name string) error {
	rlog.SetLogLevel("fatal")
	// The client accepts a host name only with this prefix.
	resolver := primitive.NewPassthroughResolver([]string{"http://" + address})
	p, err := rocketmq.NewProducer(producer.WithNsResolver(resolver), producer.WithSendMsgTimeout(testkit.Timeout))
	if err != nil {
		return err
	}
	if err := p.Start(); err != nil {
		return err
	}
	if _, err := p.SendSync(ctx, primitive.NewMessage(name, []byte(name))); err != nil {
		return err
	}
	k, err := rocketmq.NewPushConsumer(consumer.WithNsResolver(resolver), consumer.WithGroupName(name),
		consumer.WithInstance(name), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	if err != nil {
		return err
	}
	waiting, received := context.WithCancel(ctx)
	defer received()
	err = k.Subscribe(name, consumer.MessageSelector{},
		func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			received()
			return consumer.ConsumeSuccess, nil
		})
	if err != nil {
		return err
	}
	if err := k.Start(); err != nil {
		return err
	}
	<-waiting.Done()
	return ctx.Err()
}

// useConsole creates a topic, and finds it on a page. Changes need an IP address or a name that the broker knows.
func useConsole(ctx context.Context, address, name string) error {
	resolved, err := net.ResolveTCPAddr("tcp4", address)
	if err != nil {
		return err
	}
	for _, step := range []struct{ method, url, body string }{
		{http.MethodPost, resolved.String() + "/v1/console/do/create-topic", `{"topic":"` + name + `"}`},
		{http.MethodGet, address + "/console/topics", ""},
	} {
		request, err := http.NewRequestWithContext(ctx, step.method, "http://"+step.url, strings.NewReader(step.body))
		if err != nil {
			return err
		}
		request.Header.Set("X-Balsa-Console", "yes")
		response, err := new(http.Transport).RoundTrip(request)
		if err != nil {
			return err
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != http.StatusOK || !strings.Contains(string(body), name) {
			return fmt.Errorf("%s: %s: %s", step.url, response.Status, body)
		}
	}
	return nil
}

func expectClosed(ctx context.Context, address, _ string) error {
	if _, err := new(net.Dialer).DialContext(ctx, "tcp4", address); !errors.Is(err, syscall.ECONNREFUSED) {
		return errors.Join(errors.New("the connection was not refused"), err)
	}
	return nil
}

// staticSelf returns the path of the test binary, if it can run in the image.
func staticSelf(t testing.TB) string {
	path := value(os.Executable())(t)
	file := value(elf.Open(path))(t)
	defer file.Close()
	if file.Section(".interp") != nil {
		t.Skip("clients in a container need a static test binary: set CGO_ENABLED=0")
	}
	return path
}
