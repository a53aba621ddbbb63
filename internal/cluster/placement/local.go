// Package placement decides which host should run a guest. Each host evaluates itself, without the network, and a
// Survey compares the answers. The result is advice: only the locks decide whether a guest starts.
package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/libvirt/uplink"
	"virtlvm/internal/san/lunwatch"
)

// Guest is a guest to be placed.
type Guest struct {
	Name string `json:"name"`
	// Definition is its <domain> document. Without one, each host evaluates its own definition.
	Definition []byte `json:"definition,omitempty"`
	// CPU replaces the definition's CPU for a running guest; see Local.Live.
	CPU *string `json:"cpu,omitempty"`
	// Connected is set for a running guest whose networks have their uplinks. A host that lacks one is then unsuitable.
	Connected bool `json:"connected,omitempty"`
	// Vendor is that of the processors on which a KVM guest is running.
	Vendor string `json:"vendor,omitempty"`
	// Prove has the host start a trial QEMU, because the guest will be powered off on its word.
	Prove bool `json:"prove,omitempty"`
	// Restart is set if the host would have to restart the guest automatically.
	Restart bool `json:"restart,omitempty"`
	// Volumes are those that the running guest uses, which can be more than its definition names.
	Volumes []Volume `json:"volumes,omitempty"`
	// Devices is set for a guest with automatic restart; see Registered. Release 0.6.0 ignores it, in its restarts too.
	Devices *DeviceRule `json:"devices,omitempty"`
	// Key is set by ForForecast, and identifies all of the above.
	Key string `json:"key,omitempty"`
}

// Fit is a host's verdict on a guest.
type Fit struct {
	UUID string `json:"uuid,omitempty"` // empty if the host has no usable definition
	// Memory is what the guest needs and Free what the host has available, in bytes. With Huge, both are huge pages.
	Memory int64 `json:"memory"`
	Free   int64 `json:"free"`
	Huge   bool  `json:"huge,omitempty"`
	// PageSize is that of Pool.
	PageSize int64 `json:"page_size,omitempty"`
	// Assigned is the memory of that kind which the host's guests have, and Limit what they may have, or 0 if that is unknown.
	// Assigned includes Arriving, which is that of other guests that do not run yet, and Own, which is that of this guest.
	Assigned int64 `json:"assigned,omitempty"`
	Limit    int64 `json:"limit,omitempty"`
	Arriving int64 `json:"arriving,omitempty"`
	Own      int64 `json:"own,omitempty"`
	// Stateful is set if the guest keeps NVRAM or TPM state in files.
	Stateful bool `json:"stateful,omitempty"`
	// Problems are the reasons against the host, except for memory; see Against.
	Problems []string `json:"problems,omitempty"`
	// CPUProblem is the one among the Problems of a stopped guest that comes from the comparison of its CPU; see Trying.
	CPUProblem string `json:"cpu_problem,omitempty"`
	// StateProblems are the reasons why the daemon could not install the guest's state there; see Installing.
	StateProblems []string `json:"state_problems,omitempty"`
	// NoUplink lists the guest's networks that have lost their uplink there. Such a host is the last choice.
	NoUplink []string `json:"no_uplink,omitempty"`
	// IncompleteVG describes an unusable LUN in a VG of the guest, which keeps its volumes from growing there. Such a host is
	// the last choice too.
	IncompleteVG string `json:"incomplete_vg,omitempty"`
	// Risk is why a live migration to the host may harm the guest. Hosts without one are preferred.
	Risk string `json:"risk,omitempty"`
	// Proofs answer the challenge of a Query for the guest's secrets, by their IDs. They must not be stored.
	Proofs map[string][]byte `json:"proofs,omitempty"`
	// Doubt is why the host may be unable to run the guest although it has no problem, as with a secret that cannot be compared.
	Doubt string `json:"-"`

	fingerprints prereq.Fingerprints
}

// Pool returns the kind of memory that the guest takes on the host.
func (f Fit) Pool() Pool { return Pool{Huge: f.Huge, PageSize: f.PageSize} }

// Resident returns the guest as it would run on the host, without its name.
func (f Fit) Resident() Resident {
	return Resident{UUID: f.UUID, Memory: f.Memory, Huge: f.Huge, PageSize: f.PageSize}
}

// Disconnection describes NoUplink, or returns "".
func (f Fit) Disconnection() string {
	if len(f.NoUplink) == 0 {
		return ""
	}
	return "it has lost the uplink of " + strings.Join(f.NoUplink, " and ")
}

// Impaired reports whether the guest could run on the host, but would lack a network or space.
func (f Fit) Impaired() bool { return len(f.NoUplink) > 0 || f.IncompleteVG != "" }

// Installing returns the verdict for a start that needs the state from the guest's record.
func (f Fit) Installing() Fit {
	f.Problems, f.StateProblems = slices.Concat(f.Problems, f.StateProblems), nil
	return f
}

// Trying returns the verdict for a start that no other host can make. The comparison of a CPU is stricter than a start,
// so libvirt has the last word.
func (f Fit) Trying() Fit {
	f.Problems = slices.DeleteFunc(slices.Clone(f.Problems), func(problem string) bool { return problem == f.CPUProblem })
	return f
}

// Replacing returns the verdict for a guest that already runs on the host with the given <domain> document. Only the memory that
// it does not have yet must be available.
func (f Fit) Replacing(present []byte) Fit {
	g, _ := ResidentOf(present) //nolint:errcheck // the guest then needs all of its memory
	if g.Huge == f.Huge && cmp.Or(g.PageSize, f.PageSize) == f.PageSize {
		f.Memory = max(f.Memory-g.Memory, 0)
		f.Own = 0
	}
	return f
}

// Against returns the reasons against the host in one line, or "" if it can run the guest. promised is the memory in
// bytes that other guests are about to take.
func (f Fit) Against(promised int64) string {
	if len(f.Problems) == 0 && f.Free-promised < f.Memory {
		kind := "memory"
		if f.PageSize != 0 {
			kind = "memory in huge pages of " + api.FormatSize(f.PageSize)
		}
		return fmt.Sprintf("not enough %s: %s required, %s available", kind, api.FormatSize(f.Memory), api.FormatSize(max(f.Free-promised, 0)))
	}
	return api.OneLine(strings.Join(f.Problems, "; also, "))
}

// spare returns by how much the host would stay below its limit with the guest, in bytes. promised is that of Against.
func (f Fit) spare(promised int64) int64 {
	if f.Limit == 0 {
		return math.MaxInt64 / 2 // leaves room for sums
	}
	return f.Limit - (f.Assigned - f.Own + promised + f.Memory)
}

// Overcommits reports whether the guests of the host would have more memory than its limit. They can run as long as they do not use
// it all, so such a host is only a late choice.
func (f Fit) Overcommits(promised int64) bool { return f.Memory > 0 && f.spare(promised) < 0 }

// Overcommit describes Overcommits, or returns "".
func (f Fit) Overcommit(promised int64) string {
	if !f.Overcommits(promised) {
		return ""
	}
	return fmt.Sprintf("its guests would have %s of memory, and the limit is %s",
		api.FormatSize(f.Limit-f.spare(promised)), api.FormatSize(f.Limit))
}

// WarnOfOvercommit gives the warning for a guest that overcommits a host.
func (f Fit) WarnOfOvercommit(ctx context.Context, guest, host string) {
	if excess := f.Overcommit(0); excess != "" {
		api.Warn(ctx, api.WarnPlacement, host, "guest %s overcommits the memory of %s: %s; the kernel ends a guest if they use it all",
			guest, host, excess)
	}
}

// Local evaluates this host.
type Local struct {
	Name          string
	Host          prereq.Host
	Hypervisor    Hypervisor
	Mark          MarkFile
	DefinitionDir string // libvirt's, with GUEST.xml
	Uplinks       *uplink.Reader
	LUNs          *lunwatch.Watch                 // optional
	Tagged        func(tag string) []model.Volume // from the latest listings; optional
	Parsed        *Cache                          // optional
	Batches       *view.Pool                      // of the previews for which other hosts ask
	// Inventory lists a VG. It is optional, and saves lookups.
	Inventory func(ctx context.Context, vg string) ([]model.Volume, error)
	// Observe returns the running guests. Without it, no memory counts as assigned.
	Observe func() (running.Snapshot, error)
	// MemoryOvercommit returns the ratio of the memory that guests may have to that of the host. It comes with Observe.
	MemoryOvercommit func() float64
	Now              func() time.Time
	GoingDown        func() bool // optional; it keeps running guests away
	// Unready returns what the daemon knows against a start of a guest here. It is optional, and applies with Guest.Prove.
	Unready func(ctx context.Context, uuid string) error
	// Unable returns why this host restarts no guest. It is optional, and applies with Guest.Restart.
	Unable func(context.Context) error
	// Scanned fails if the daemon is stuck in its initial scan, as with a hanging LUN. Other hosts then get no verdict instead
	// of waiting for one.
	Scanned func(context.Context) error
	// Files finds the sources of unfinished imports.
	Files *hostfile.FS
	// Offline is that of prereq.Starter, and also omits the hardware that libvirt provides.
	Offline bool
}

// Evaluate returns one Fit per guest. It changes nothing and contacts no other host. It calls libvirt,
// so it must not run in a hook.
func (l Local) Evaluate(ctx context.Context, guests ...Guest) []Fit {
	ctx = view.Ensure(ctx)
	l = l.forGuests(len(guests))
	var general []string
	switch mark, err := l.Mark.Read(); {
	case err != nil:
		general = append(general, err.Error())
	case !mark.Drained.IsZero():
		general = append(general, "it is drained; see "+api.Advise("virtlvm host restore %s", l.Name).String())
	}
	if l.GoingDown != nil && slices.ContainsFunc(guests, func(g Guest) bool { return g.CPU != nil }) && l.GoingDown() {
		general = append(general, "it is shutting down")
	}
	if hanging := l.hangingLUN(); hanging != "" {
		general = append(general, hanging)
	}
	if l.Unable != nil && slices.ContainsFunc(guests, func(g Guest) bool { return g.Restart }) {
		if err := l.Unable(ctx); err != nil {
			general = append(general, err.Error())
		}
	}
	load, err := l.Load()
	if err != nil && load.Memory == (Memory{}) {
		general = append(general, err.Error())
	} else {
		tolerate.Log(ctx, "determine the memory of the running guests", err) // it refuses no guest
	}
	starter, lacks := &prereq.Starter{Host: l.Host, Offline: l.Offline}, l.hardwareCheck(ctx)
	trial := &trials{Hypervisor: l.Hypervisor, unready: l.Unready, results: map[platform.Virtual]error{}}
	vendor := lazy.Value(func() string { return l.vendor(ctx) })
	fits := make([]Fit, len(guests))
	for i, g := range guests {
		f := &fits[i]
		text, p, err := l.definition(g)
		if err != nil {
			f.Problems = []string{err.Error()}
			continue
		}
		dom := p.dom
		f.Memory = p.size.Memory
		f.Huge = p.size.Huge
		f.PageSize = p.size.PageSize
		f.UUID = dom.UUID
		f.Problems = general
		f.fingerprints = starter.Fingerprints(ctx, dom, p.connections)
		*f = load.Apply(*f)
		for _, state := range gueststate.Locations(dom, l.Host.Resolver) {
			f.Stateful = f.Stateful || !state.Implicit
		}
		if len(general) == 0 {
			needs := p.hardware
			needs.CPU = *cmp.Or(g.CPU, &needs.CPU)
			missing := lacks(needs)
			f.Problems = append(starter.Problems(ctx, dom, p.connections), missing...)
			if needs.CPU = ""; g.CPU == nil && len(missing) > 0 && len(lacks(needs)) == 0 {
				f.CPUProblem = missing[0]
			}
			f.Problems = append(f.Problems, l.wrongDevices(g, p.addressed)...)
			l.checkStorage(ctx, f, g, dom)
		}
		if len(g.Definition) > 0 && l.hasNamesake(g.Name, dom.UUID) {
			f.Problems = append(slices.Clip(f.Problems), "another guest has that name there; rename one of them with 'virsh domrename'")
		}
		if f.NoUplink = l.Uplinks.Down(ctx, dom.Links); g.Connected && len(f.NoUplink) > 0 {
			f.Problems = append(slices.Clip(f.Problems), f.Disconnection())
		}
		f.StateProblems = starter.StateProblems(dom)
		if g.Vendor != "" {
			f.Risk = vendorRisk(g.Vendor, vendor())
		}
		trial.complete(ctx, f, g, text)
	}
	return fits
}

// hasNamesake reports whether another guest is defined here under a name.
func (l Local) hasNamesake(name, uuid string) bool {
	_, here, err := l.definition(Guest{Name: name})
	return err == nil && here.dom.UUID != uuid
}

func (l Local) definition(g Guest) (text []byte, _ *parsed, err error) {
	if text = g.Definition; len(text) == 0 {
		text, err = os.ReadFile(filepath.Join(l.DefinitionDir, filepath.Base(g.Name+".xml")))
		if errors.Is(err, fs.ErrNotExist) || strings.Contains(g.Name, "/") {
			return nil, nil, errors.New("the guest is not defined there")
		}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the guest's definition: %w", err)
	}
	p, err := l.Parsed.parse(text)
	return text, p, err
}
