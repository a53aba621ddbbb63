package audit

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
)

// maxName limits each part of an origin, in characters.
const maxName = 300

// Origin returns api.AuditEntry.Origin for the request of a process. stated is its api.HeaderOrigin.
func (l *Log) Origin(pid int, stated string) string {
	stated, _, _ = strings.Cut(clusterlog.Abridge(api.OneLine(stated), maxName), " ") // it must not imitate the address
	address, err := l.relayedFrom(pid)
	if err != nil {
		l.Log.Debug("cannot determine where a request came from", "pid", pid, "err", err)
	}
	if address == "" {
		return stated
	}
	return strings.TrimSpace(stated + " from " + clusterlog.Abridge(api.OneLine(address), maxName))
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
func (l *Log) addVolumeUsers(ctx context.Context, e *api.LogEntry, targets []string) {
	const patience = 3 * time.Second // a refusal waits for this
	if l.Users == nil || e.Object == "" || !strings.HasPrefix(e.Type, "volume.") || e.Type == api.KindVolumeCreate {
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

// identify adds the UUIDs of the guests that only other hosts know.
func (l *Log) identify(e *api.LogEntry) {
	const patience = 3 * time.Second // a refusal waits for this
	if l.Identify == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	uuids := map[string]string{}
	maps.Copy(uuids, e.UUIDs)
	for _, name := range e.Guests {
		if uuids[name] != "" {
			continue
		}
		uuid, err := l.Identify(ctx, name)
		if err != nil {
			l.Log.Debug("cannot identify a guest for the audit log", "guest", name, "err", err)
		}
		uuids[name] = uuid
	}
	e.UUIDs = uuids
}
