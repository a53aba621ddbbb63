package provision

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/peer/hosts"
)

// callImport answers a HostQuery with a hostAnswer.
var callImport = api.PeerCall[HostQuery, hostAnswer]{Path: "/v1/peer/import-check"}

// HostQuery asks whether an imported guest fits on a host.
type HostQuery struct {
	UUID    string   `json:"uuid"`
	MACs    []string `json:"macs,omitempty"`
	Devices []string `json:"devices,omitempty"` // QEMU's names
}

type hostAnswer struct {
	// Owners maps each MAC address that another guest has to the name of that guest.
	Owners  map[string]string `json:"owners,omitempty"`
	Lacking []string          `json:"lacking,omitempty"` // devices
}

// InspectHosts refuses a MAC address that is in use, and returns the devices that the QEMU of some host lacks.
func (k Base) InspectHosts(ctx context.Context, names []string, q HostQuery) (lacking []string, _ error) {
	if len(q.MACs)+len(q.Devices) == 0 {
		return nil, nil
	}
	answers, missing := hosts.Ask(ctx, hosts.Group{Self: k.Host, Names: api.SortedSet(names)}, k.Peers, callImport, k.answerImport, q)
	for _, answer := range answers {
		for _, mac := range q.MACs {
			if owner, taken := answer.Value.Owners[mac]; taken {
				return nil, refuse.InUse("guest %s on %s already has the MAC address %s; for a second copy use %s, "+
					"otherwise change one of the addresses", owner, answer.Host, mac, api.Advise("virtlvm guest clone %s NAME", owner))
			}
		}
		lacking = append(lacking, answer.Value.Lacking...)
	}
	if len(missing) > 0 {
		var problems hosts.Problems
		problems.AddMissing(missing)
		return lacking, refuse.Undetermined("%s", problems.Describe("cannot check the MAC addresses and devices on %s: %s"))
	}
	return lacking, nil
}

func (k Base) answerImport(ctx context.Context, _ string, q HostQuery) (a hostAnswer, err error) {
	if len(q.MACs) > 0 {
		a.Owners, err = k.macOwners(q)
		if err != nil {
			return a, err
		}
	}
	if len(q.Devices) > 0 {
		a.Lacking = k.lackingDevices(ctx, q.Devices)
	}
	return a, nil
}

// macElement matches XML as libvirt writes it.
var macElement = regexp.MustCompile(`<mac address=["']([[:xdigit:]:]{17})`)

// macOwners searches the definitions and the running guests of this host.
func (k Base) macOwners(q HostQuery) (map[string]string, error) {
	owners := map[string]string{}
	search := func(name, uuid string, doc []byte) {
		for _, m := range macElement.FindAllSubmatch(doc, -1) {
			if mac := strings.ToLower(string(m[1])); uuid != q.UUID && slices.Contains(q.MACs, mac) {
				owners[mac] = name
			}
		}
	}
	defined, err := k.Definitions()
	if err != nil {
		return nil, err
	}
	for _, g := range defined {
		doc, _ := k.Lookup().Document(g.Name) //nolint:errcheck // it may have been undefined meanwhile
		search(g.Name, g.UUID, doc)
	}
	running, err := k.Guests.Observe()
	for _, g := range running.ByUUID {
		search(g.Name, g.UUID, g.XML)
	}
	return owners, err
}

// lackingDevices asks QEMU, because libvirt's capabilities list neither SCSI controllers nor network cards. If QEMU does
// not answer, libvirt still refuses an unknown device later.
func (k Base) lackingDevices(ctx context.Context, devices []string) []string {
	h, err := k.Virt.Platform(ctx)
	var res run.Result
	if err == nil && h.Emulator != "" {
		res, err = k.Files.Runner().Run(ctx, run.Cmd{Name: h.Emulator, Args: []string{"-machine", "none", "-device", "help"}})
	}
	if err != nil || len(res.Stdout) == 0 {
		tolerate.Warn(ctx, "list the devices that QEMU offers", err)
		return nil
	}
	list := string(res.Stdout)
	return slices.DeleteFunc(slices.Clone(devices), func(name string) bool { return strings.Contains(list, fmt.Sprintf("name %q", name)) })
}
