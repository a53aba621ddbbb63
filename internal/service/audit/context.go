package audit

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Origin returns api.AuditEntry.Origin for the request of a process. stated is its api.HeaderOrigin.
func (l *Log) Origin(pid int, stated string) string {
	stated, _, _ = strings.Cut(abridge(api.OneLine(stated), maxName), " ") // it must not imitate the address
	address, err := l.relayedFrom(pid)
	if err != nil {
		l.Log.Debug("cannot determine where a request came from", "pid", pid, "err", err)
	}
	if address == "" {
		return stated
	}
	return strings.TrimSpace(stated + " from " + abridge(api.OneLine(address), maxName))
}

// relayedFrom returns the address of the SSH client if a process is 'virtlvm relay', or else "".
func (l *Log) relayedFrom(pid int) (string, error) {
	dir := filepath.Join(l.Proc, strconv.Itoa(pid))
	arguments, err := os.ReadFile(filepath.Join(dir, "cmdline"))
	if err != nil || !strings.Contains(string(arguments), "virtlvm\x00relay\x00") {
		return "", err
	}
	environment, err := os.ReadFile(filepath.Join(dir, "environ"))
	_, connection, _ := strings.Cut("\x00"+string(environment), "\x00SSH_CONNECTION=")
	connection, _, _ = strings.Cut(connection, "\x00")
	address, _, _ := strings.Cut(connection, " ")
	return address, err
}

// addVolumeUsers adds the guests whose disks a volume command names. targets are those of the command, if it was accepted.
func (l *Log) addVolumeUsers(ctx context.Context, e *line, targets []string) {
	const patience = 3 * time.Second // a refusal waits for this
	if l.Users == nil || e.Object == "" || !strings.HasPrefix(e.Command, "volume.") || e.Command == api.KindVolumeCreate {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	guests, err := l.Users(ctx, append(strings.Split(strings.ReplaceAll(e.Object, "/dev/", ""), ", "), targets...))
	if err != nil {
		l.Log.Warn("cannot determine the guests of a volume for the audit log", "volume", e.Object, "err", err)
	}
	e.Guests = api.SortedSet(append(guests, e.Guests...))
}
