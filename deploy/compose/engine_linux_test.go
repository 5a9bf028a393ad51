package compose

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

// TestMain makes the test binary stand in for Docker when it is called by that name. It reads the real compose files,
// and runs each broker as a process of $BALSA. The working directory holds the state:
//
//	volumes/SERVICE/     the data directory
//	containers/SERVICE   the process ID and the configuration
//	SERVICE.log          the output, which the process keeps locked while it runs
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "docker" {
		os.Exit(m.Run())
	}
	if err := standIn(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func standIn(args []string) error {
	service := "broker-" + strings.TrimPrefix(args[len(args)-1], "balsa-")
	switch args[0] {
	case "compose":
		return composeStandIn(args[1:])
	case "inspect":
		_, err := fmt.Fprintln(os.Stdout, "broker-"+strings.TrimPrefix(args[1], "balsa-"))
		return err
	case "rm":
		return removeContainer(service)
	case "volume":
		return os.RemoveAll(filepath.Join("volumes", args[2]))
	}
	return fmt.Errorf("unknown command %q", args)
}

func composeStandIn(args []string) error {
	global := map[string][]string{}
	for ; strings.HasPrefix(args[0], "-"); args = args[2:] {
		global[args[0]] = append(global[args[0]], args[1])
	}
	options, err := cli.NewProjectOptions(global["-f"],
		cli.WithName("balsa"), cli.WithOsEnv, cli.WithDefaultConfigPath, cli.WithProfiles(global["--profile"]))
	if err != nil {
		return err
	}
	project, err := options.LoadProject(context.Background())
	if err != nil {
		return err
	}
	names, rest := project.ServiceNames(), []string(nil)
	if i := slices.IndexFunc(args, func(arg string) bool { return project.Services[arg].Name != "" }); i >= 0 {
		names, rest = args[i:i+1], args[i+1:]
	}
	for _, name := range names {
		s := project.Services[name]
		switch args[0] {
		case "up":
			err = upContainer(s, slices.Contains(args, "--force-recreate"))
		case "down":
			err = removeContainer(name)
		case "run":
			err = process(s, rest).Run()
		case "exec":
			err = process(s, rest[1:]).Run()
		case "ps":
			if runs(name) {
				fmt.Fprintln(os.Stdout, name)
			}
		case "logs":
			log, _ := os.ReadFile(name + ".log")
			_, err = os.Stdout.Write(log)
		default:
			err = fmt.Errorf("unknown command %q", args)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var containerAddress = regexp.MustCompile(`(0\.0\.0\.0:|broker-\d:|port=)(\d+)`)

// process returns the command that runs in place of a container. All brokers share 127.0.0.1, so a port that is not
// published moves up by 1000 times the broker's ID.
func process(s types.ServiceConfig, args []string) *exec.Cmd {
	cmd := exec.Command(os.Getenv("BALSA"))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	var mounts []string
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeVolume {
			v.Source = filepath.Join("volumes", v.Source)
		}
		mounts = append(mounts, v.Target, v.Source)
	}
	paths := strings.NewReplacer(mounts...)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, paths.Replace(containerAddress.ReplaceAllStringFunc(arg, func(address string) string {
			parts := containerAddress.FindStringSubmatch(address)
			prefix, owner := "127.0.0.1:", s.Name
			if parts[1] == "port=" {
				prefix = parts[1]
			} else if parts[1] != "0.0.0.0:" {
				owner = strings.TrimSuffix(parts[1], ":")
			}
			port, _ := strconv.Atoi(parts[2])
			for _, p := range s.Ports {
				if int(p.Target) == port {
					return prefix + p.Published
				}
			}
			id, _ := strconv.Atoi(strings.TrimPrefix(owner, "broker-"))
			return prefix + strconv.Itoa(port+1000*id)
		})))
	}
	for name, value := range s.Environment {
		cmd.Env = append(cmd.Env, name+"="+paths.Replace(*value))
		if name == "BALSA_SECURE" { // In a container, the host name selects the certificate.
			cmd.Env = append(cmd.Env, "BALSA_SSL_KEYSTORE_LOCATION="+paths.Replace(*value)+"/"+s.Hostname+".pem")
		}
	}
	slices.Sort(cmd.Env)
	return cmd
}

// upContainer starts a broker, unless it already runs with the same configuration.
func upContainer(s types.ServiceConfig, recreate bool) error {
	cmd, file := process(s, s.Command), filepath.Join("containers", s.Name)
	configuration := fmt.Sprint(cmd.Args, cmd.Env)
	if old, _ := os.ReadFile(file); !recreate && runs(s.Name) && strings.HasSuffix(string(old), configuration) {
		return nil
	}
	if err := errors.Join(removeContainer(s.Name), os.MkdirAll("containers", 0o755)); err != nil {
		return err
	}
	log, err := lockLog(s.Name, syscall.LOCK_EX)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	return os.WriteFile(file, fmt.Append(nil, cmd.Process.Pid, " ", configuration), 0o600)
}

// removeContainer kills a broker, and waits until it has ended.
func removeContainer(name string) error {
	if !runs(name) {
		return nil
	}
	state, _ := os.ReadFile(filepath.Join("containers", name))
	var pid int
	if _, err := fmt.Sscan(string(state), &pid); err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	log, err := lockLog(name, syscall.LOCK_EX)
	return errors.Join(err, log.Close())
}

func runs(name string) bool {
	log, err := lockLog(name, syscall.LOCK_EX|syscall.LOCK_NB)
	log.Close()
	return errors.Is(err, syscall.EWOULDBLOCK)
}

func lockLog(name string, how int) (*os.File, error) {
	log, err := os.OpenFile(name+".log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	return log, syscall.Flock(int(log.Fd()), how)
}
