package relay

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"virtlvm/internal/api"
)

// word matches arguments that need no quoting in the remote shell.
var word = regexp.MustCompile(`^[A-Za-z0-9._/:=@+-]+$`)

// SSH builds the command that runs remote on t. ssh fails instead of prompting for a password,
// passphrase or host key. It detects an unresponsive host after about 20 s, 5 s after the third
// keep-alive.
//
// options use ssh_config(5) syntax, such as "IdentitiesOnly=yes"; the first occurrence wins. SSH
// rejects a target or argument that a shell could interpret.
func SSH(t api.Target, connect time.Duration, options []string, remote ...string) (Command, error) {
	if err := check(t, remote); err != nil {
		return Command{}, err
	}
	seconds := max(1, int((connect+time.Second-1)/time.Second))
	args := []string{"-T"}
	for _, o := range slices.Concat(options, []string{
		"BatchMode=yes",
		"ConnectTimeout=" + strconv.Itoa(seconds),
		"ServerAliveInterval=5",
		"ServerAliveCountMax=3",
		// The user's configuration must not replace the command or suppress errors.
		"RemoteCommand=none",
		"LogLevel=INFO",
	}) {
		args = append(args, "-o", o)
	}
	if t.User != "" {
		args = append(args, "-l", t.User)
	}
	if t.Port != 0 {
		args = append(args, "-p", strconv.Itoa(t.Port))
	}
	// After "--" neither the host nor the command can be an option.
	return Command{Name: "ssh", Args: append(append(args, "--", t.Host), remote...)}, nil
}

// check validates the target again, because it may not come from ParseTarget.
func check(t api.Target, remote []string) error {
	if t.Host == "" {
		return fmt.Errorf("cannot build the ssh command: no host specified")
	}
	again, err := api.ParseTarget(t.String())
	if err != nil || again != t {
		return fmt.Errorf("cannot build the ssh command: invalid host %q", t.String())
	}
	for _, w := range remote {
		if !word.MatchString(w) {
			return fmt.Errorf("cannot build the ssh command: invalid argument %q", w)
		}
	}
	return nil
}
