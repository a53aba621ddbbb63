package audit

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"time"

	sdjournal "github.com/coreos/go-systemd/v22/journal"

	"virtlvm/internal/api"
)

// MessageID identifies the entries of the audit log in the system journal.
const MessageID = "5f3c1a9e7b0d4c6a8e21d94b7a60c3f8"

// Journald returns a value for Options.Publish, which is nil unless the daemon runs as a service.
func Journald(log *slog.Logger) func(api.AuditEntry) {
	if service, _ := sdjournal.StderrIsJournalStream(); !service { //nolint:errcheck // it is then no service
		return nil
	}
	return func(e api.AuditEntry) {
		go func() { // journald can block
			message := fmt.Sprintf("%s: %s %q %s", cmp.Or(e.Actor(), "unknown user"), e.Action(), e.Object, e.Result)
			if err := sdjournal.Send(api.OneLine(message), sdjournal.PriNotice, fields(e)); err != nil {
				log.Warn("cannot write to the system journal", "entry", message, "err", err)
			}
		}()
	}
}

func fields(e api.AuditEntry) map[string]string {
	all := map[string]string{
		"MESSAGE_ID": MessageID, "SYSLOG_IDENTIFIER": "virtlvm-audit",
		"VIRTLVM_TIME": e.Time.Format(time.RFC3339Nano), "VIRTLVM_USER": e.User, "VIRTLVM_HOST": e.Host, "VIRTLVM_ORIGIN": e.Origin,
		"VIRTLVM_COMMAND": e.Command, "VIRTLVM_OBJECT": e.Object, "VIRTLVM_RESULT": e.Result, "VIRTLVM_DETAIL": e.Detail,
	}
	if e.Plan {
		all["VIRTLVM_DRY_RUN"] = "1"
	}
	if e.CommandID != 0 {
		all["VIRTLVM_COMMAND_ID"] = strconv.FormatInt(e.CommandID, 10)
	}
	maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
	return all
}
