package outage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/service/signs"
)

// How long before the last sign of a host a line still explains its end.
const (
	// renewalWindow is short, because sanlock and wdmd repeat their errors for as long as the trouble lasts.
	renewalWindow = time.Minute
	faultWindow   = 3 * time.Minute
)

// A host is out of memory with less than both of these available, or if all its tasks wait for memory for this share of the time.
const (
	lowMemory      = 256 << 20
	lowMemoryShare = 50 // a fiftieth
	highPressure   = 40 // percent
)

// Diagnosis is the most likely cause of an outage. Its texts quote nothing that the host has logged.
type Diagnosis struct {
	Cause, Summary string
	Evidence       []string
}

// Diagnose derives the cause of an outage from its facts alone. The first rule that applies decides.
func Diagnose(o api.HostOutage) Diagnosis {
	f := facts{HostOutage: o, found: *cmp.Or(o.Found, &api.BootFindings{})}
	rules := []func() (Diagnosis, bool){f.shutdown, f.panicked, f.sanlockEnded, f.storage, f.memory, f.kernelFault, f.watchdog, f.sudden}
	if o.Type == api.LogHostSilent {
		rules = []func() (Diagnosis, bool){f.network, f.memory, f.daemon}
	}
	for _, rule := range rules {
		if d, applies := rule(); applies {
			return d
		}
	}
	return f.unknown()
}

type facts struct {
	api.HostOutage
	found api.BootFindings
}

// evidence collects the statements that are true.
type evidence []string

func (e evidence) when(isTrue bool, statement string) evidence {
	if !isTrue {
		return e
	}
	return append(e, statement)
}

// logged reports whether the host has logged a line on a topic shortly before the outage began, or since.
func (f facts) logged(topic signs.Topic, window time.Duration) bool {
	since := cmp.Or(f.Began, f.LastAnswer, f.found.LastEntry).Add(-window)
	return slices.ContainsFunc(slices.Concat(f.Lines, f.found.Lines), func(line api.HostLine) bool {
		return line.Time.After(since) && signs.TopicOf(line) == topic
	})
}

// lastFigures returns the last sample, if it is from the time of the outage.
func (f facts) lastFigures() (api.HostFigures, bool) {
	if len(f.Figures) == 0 {
		return api.HostFigures{}, false
	}
	last := f.Figures[len(f.Figures)-1]
	if f.Began.Sub(last.Time) > staleness {
		return api.HostFigures{}, false
	}
	return last, true
}

// isGone reports whether the host is known not to answer in the boot of the outage.
func (f facts) isGone() bool {
	return !f.Booted.IsZero() || f.Contact == api.ContactNoRoute || f.Contact == api.ContactFailed
}

func (f facts) shutdown() (Diagnosis, bool) {
	if !f.Clean {
		return Diagnosis{}, false
	}
	isAnnounced := f.LastAnswer.Equal(f.Noticed)
	reasons := evidence{}.
		when(isAnnounced, "it has announced its shutdown").
		when(!isAnnounced && f.found.Clean != api.Yes, "it has released its leases, and does not answer").
		when(f.found.Clean == api.Yes, "it has confirmed the shutdown after its boot")
	return Diagnosis{api.CauseShutdown, "it was shut down cleanly", reasons}, true
}

func (f facts) panicked() (Diagnosis, bool) {
	const reason = "pstore has the record of a kernel panic"
	switch message := strings.ToLower(f.found.Panic); {
	case message == "", strings.Contains(message, "watchdog timer expired"): // softdog can reset a host in this way
		return Diagnosis{}, false
	case strings.Contains(message, "out of memory"), strings.Contains(message, "deadlocked on memory"):
		return Diagnosis{api.CauseMemory, "its memory was exhausted", []string{reason + " for lack of memory"}}, true
	}
	return Diagnosis{api.CauseKernel, "its kernel has crashed", []string{reason}}, true
}

func (f facts) sanlockEnded() (Diagnosis, bool) {
	reasons := evidence{"systemd has reported the failure of sanlock"}.
		when(f.logged(signs.Reset, renewalWindow), "wdmd has stopped feeding the watchdog")
	isCause := f.logged(signs.SanlockEnded, renewalWindow) && !f.logged(signs.Renewal, renewalWindow)
	return Diagnosis{api.CauseDaemon, "its sanlock daemon has ended", reasons}, isCause
}

func (f facts) storage() (Diagnosis, bool) {
	reasons := evidence{}.
		when(f.logged(signs.Renewal, renewalWindow), "sanlock could not renew its lease").
		when(f.Outlived, "it still answered after its renewals had stopped")
	if len(reasons) == 0 {
		return Diagnosis{}, false
	}
	wasReset := f.logged(signs.Reset, renewalWindow) || f.found.Watchdog == api.Yes
	reasons = reasons.
		when(f.logged(signs.DeviceError, renewalWindow), "its kernel has reported I/O errors").
		when(f.logged(signs.Reset, renewalWindow), "wdmd has stopped feeding the watchdog").
		when(f.found.Watchdog == api.Yes, "its watchdog reports a reset")

	summary := "it has lost its storage"
	if f.isGone() && wasReset {
		summary = "its watchdog has reset it after it had lost its storage"
	} else if f.isGone() {
		summary = "it has lost its storage, and was then probably reset by its watchdog"
	}
	return Diagnosis{api.CauseStorage, summary, reasons}, true
}

func (f facts) memory() (Diagnosis, bool) {
	reasons := evidence{}.when(f.logged(signs.OutOfMemory, faultWindow), "its kernel has killed processes for lack of memory")
	last, _ := f.lastFigures()
	if last.Available != nil && *last.Available < min(lowMemory, last.Memory/lowMemoryShare) {
		reasons = append(reasons, fmt.Sprintf("only %d of %d MiB were available", *last.Available>>20, last.Memory>>20))
	}
	if last.MemoryPressure != nil && *last.MemoryPressure >= highPressure {
		reasons = append(reasons, fmt.Sprintf("all its tasks waited for memory for %.0f%% of the time", *last.MemoryPressure))
	}
	return Diagnosis{api.CauseMemory, "its memory was exhausted", reasons}, len(reasons) > 0
}

func (f facts) kernelFault() (Diagnosis, bool) {
	reasons := []string{"its kernel has reported an internal error, a lockup or a hardware error"}
	return Diagnosis{api.CauseKernel, "its kernel has crashed", reasons}, f.logged(signs.KernelFault, faultWindow)
}

func (f facts) watchdog() (Diagnosis, bool) {
	reasons := evidence{}.
		when(f.found.Watchdog == api.Yes, "its watchdog reports a reset").
		when(f.found.Panic != "", "pstore has the record of a panic by its watchdog").
		when(f.logged(signs.Reset, renewalWindow), "wdmd has stopped feeding the watchdog")
	return Diagnosis{api.CauseWatchdog, "its watchdog has reset it, and nothing shows why", reasons}, len(reasons) > 0 && f.isGone()
}

// sudden needs a witness: a host of which nothing is known has not ended without signs.
func (f facts) sudden() (Diagnosis, bool) {
	_, hasFigures := f.lastFigures()
	reasons := evidence{}.
		when(hasFigures, "its renewals and its answers have stopped together").
		when(hasFigures, "its last figures and lines show no trouble").
		when(f.found.Clean == api.No, "its journal ends without a shutdown or a fatal error")
	summary := "it has ended suddenly and without signs, as in a power failure or a hardware reset"
	return Diagnosis{api.CauseSudden, summary, reasons}, len(reasons) > 0 && f.isGone() && f.found.Clean != api.Yes
}

func (f facts) network() (Diagnosis, bool) {
	reasons := []string{"nothing responds at its address", "it keeps its locks"}
	return Diagnosis{api.CauseNetwork, "it has lost its network", reasons}, f.Contact == api.ContactNoRoute
}

func (f facts) daemon() (Diagnosis, bool) {
	reasons := evidence{"it accepts SSH logins, but virtlvmd does not answer there", "it keeps its locks"}.
		when(f.logged(signs.DaemonEnded, faultWindow), "systemd has reported the failure of virtlvmd")
	return Diagnosis{api.CauseDaemon, "its virtlvmd has ended or hangs", reasons}, f.Contact == api.ContactNoDaemon
}

func (f facts) unknown() Diagnosis {
	_, hasFigures := f.lastFigures()
	isSilent := f.Type == api.LogHostSilent
	reasons := evidence{}.
		when(isSilent, "it keeps its locks, and the calls to it fail without a clear reason").
		when(!isSilent && len(f.VGs) > 0, "it has stopped renewing its leases").
		when(!isSilent && f.Contact == api.ContactNoDaemon, "it accepts SSH logins, but virtlvmd does not answer there").
		when(!hasFigures, "no host has signs of it from that time").
		when(f.found.Clean == api.Unknown, "it has no journal of that boot").
		when(f.found.Clean == api.Yes, "it was shut down afterwards")
	return Diagnosis{api.CauseUnknown, "the cause is unknown", reasons}
}
