package trust

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/pki"
	"virtlvm/internal/peer/hosts"
)

const (
	// Pause is the time between two calls of Pass.
	Pause = 30 * time.Second
	// exchangePause is the time after which a successful exchange is repeated.
	exchangePause   = 5 * time.Minute
	exchangeTimeout = 10 * time.Second
	// notice is how long before its expiry a certificate is reported.
	notice = 30 * day
)

const (
	manual         = "; see 'Encrypt migrations' in /usr/share/doc/virtlvm/how-to/migrate-guests.md"
	ownRemedy      = "correct your own certificates, or remove them so that virtlvm provides its own" + manual
	mismatchRemedy = "give all hosts your own certificates from one authority, or remove them from all; " +
		"after an edit of qemu.conf, restart libvirt on each host" + manual
	writeRemedy = "correct that; virtlvmd tries again by itself"
)

// Finding is a problem and its remedy.
type Finding struct{ Detail, Remedy string }

// Status says whether the migrations of a host are encrypted.
type Status struct {
	Off bool // by migration.tls
	// Dir has the certificates, if the administrator provides them.
	Dir string
	// Failures stop migrations now, and Risks will do so or weaken them.
	Failures, Risks []Finding
	// Unable lists the hosts that have a failure of their own.
	Unable []string
}

// Pass refreshes the certificates, and makes the exchanges that are due with some hosts. Status reports what has failed.
func (k *Keeper) Pass(ctx context.Context, names []string) {
	if !k.Enabled() {
		tolerate.Log(ctx, "refresh the certificates for migrations", k.Refresh())
		return
	}
	mine, _ := k.meet("", certificates{})
	known := k.knownContacts()
	due := slices.DeleteFunc(slices.Clone(names), func(host string) bool {
		last := known[host]
		isCurrent := last.succeeded() && last.shown.showsSame(mine) && k.Uptime()-last.at < exchangePause
		return isCurrent || k.Removed(host)
	})

	hosts.Tell(ctx, hosts.Group{Names: due, Timeout: exchangeTimeout}, func(ctx context.Context, host string) error {
		_, _, err := k.exchange(ctx, host)
		return err // other alarms report a host that does not answer
	})
}

func (k *Keeper) knownContacts() map[string]contact {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.contacts, func(host string, _ contact) bool { return k.Removed(host) })
	return maps.Clone(k.contacts)
}

// Status first repairs what it can, as a migration would, and repeats the exchanges that have failed.
func (k *Keeper) Status(ctx context.Context) Status {
	if !k.Enabled() {
		return Status{Off: true}
	}
	k.Pass(ctx, slices.Sorted(maps.Keys(k.knownContacts())))
	status := k.localStatus(k.Refresh())
	if len(status.Failures) > 0 {
		return status
	}

	contacts := k.knownContacts()
	for _, host := range slices.Sorted(maps.Keys(contacts)) {
		switch last := contacts[host]; {
		case last.unable:
			status.Unable = append(status.Unable, host)
		case last.mismatch != "":
			status.Failures = append(status.Failures, Finding{last.mismatch, mismatchRemedy})
		}
	}
	return status
}

// Observe is Status for a process other than the daemon. It changes nothing, and asks no other host.
func (k *Keeper) Observe() Status {
	if !k.Enabled() {
		return Status{Off: true}
	}
	return k.localStatus(nil)
}

// localStatus judges QEMU's files. stale is the error of their last refresh.
func (k *Keeper) localStatus(stale error) Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	installed, problem := k.inspect(stale)
	if problem != nil {
		return Status{Failures: []Finding{*problem}}
	}

	var status Status
	if !installed.Managed {
		status.Dir = installed.Dir
	}
	if stale != nil {
		status.Risks = append(status.Risks, Finding{"the certificates cannot be updated: " + stale.Error(), writeRemedy})
	}
	if installed.Check(k.Now().Add(notice)) != nil {
		status.Risks = append(status.Risks, Finding{"a certificate in " + installed.Dir + " expires within a month", "renew it"})
	}
	if !installed.VerifiesClients {
		status.Risks = append(status.Risks, Finding{
			"qemu.conf lets QEMU accept a migration from anybody",
			"set migrate_tls_x509_verify = 1 in /etc/libvirt/qemu.conf, and restart libvirt",
		})
	}
	return status
}

// inspect returns what QEMU would use, or why it cannot. stale is the error of the last refresh.
func (k *Keeper) inspect(stale error) (pki.Installed, *Finding) {
	installed, err := k.Files.Inspect()
	if err == nil {
		err = installed.Check(k.Now())
	}
	if err == nil {
		return installed, nil
	}

	if restart, ok := errors.AsType[*pki.RestartError](err); ok {
		return installed, &Finding{err.Error(), "run " +
			api.Advise("systemctl restart %s", restart.Daemon).String() + " there, which stops no guest"}
	}
	if stale != nil {
		return installed, &Finding{api.OneLine(fmt.Sprintf("%v: %v", err, stale)), writeRemedy}
	}
	return installed, &Finding{err.Error(), ownRemedy}
}
