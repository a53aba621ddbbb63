package audit

import (
	"cmp"
	"math"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// User names the person behind a process that runs as uid: the first of its login user, the user behind sudo and uid that is not root.
func (l *Log) User(pid int, uid uint32) string {
	dir := filepath.Join(l.Proc, strconv.Itoa(pid))
	login, _ := os.ReadFile(filepath.Join(dir, "loginuid")) //nolint:errcheck // a kernel without auditing has none
	candidates := []string{strings.TrimSpace(string(login))}
	if uid == 0 { // any other user could claim to be somebody else
		environment, _ := os.ReadFile(filepath.Join(dir, "environ")) //nolint:errcheck // the process may have exited
		for variable := range strings.SplitSeq(string(environment), "\x00") {
			if value, found := strings.CutPrefix(variable, "SUDO_UID="); found {
				candidates = append(candidates, value)
			}
		}
	}
	for _, text := range candidates {
		if id, err := strconv.ParseUint(text, 10, 32); err == nil && id != 0 && id != math.MaxUint32 {
			return userName(uint32(id))
		}
	}
	return userName(uid)
}

// userName returns the number if there is no name, or if a directory service does not respond at once.
func userName(uid uint32) string {
	id, found := strconv.FormatUint(uint64(uid), 10), make(chan string, 1)
	go func() {
		if u, err := user.LookupId(id); err == nil {
			found <- u.Username
		}
		close(found)
	}()
	select {
	case name := <-found:
		return cmp.Or(name, id)
	case <-time.After(time.Second):
		return id
	}
}
