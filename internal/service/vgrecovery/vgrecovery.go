// Package vgrecovery answers `virtlvm vg recover`. It finds the newest copy of a VG's metadata, examines the LUNs, and
// composes the LVM commands that repair them. It needs neither the VG nor its lockspace, and writes only a local file.
package vgrecovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgmeta"
)

// Service is the part of one host.
type Service struct {
	Host   string
	Root   string // prefix of paths; empty on a real host
	Dir    string // receives the chosen copy
	Runner run.Runner
	Peers  api.Caller
	// Others returns the other hosts, also when no lockspace can be read.
	Others     func(context.Context) []string
	Lockspaces func(context.Context) (all []lease.Lockspace, down bool, err error)
	// Guests returns the local guests that hold volumes of a VG.
	Guests func(vg string) []string
}

func (s Service) metadata() vgmeta.Host { return vgmeta.Host{Runner: s.Runner, Root: s.Root} }
func (s Service) luns() lun.Host        { return lun.Host{Runner: s.Runner, Root: s.Root} }

// survey is what one request has found out.
type survey struct {
	Service
	request api.VGRecoveryRequest
	result  api.VGRecovery

	hosts  []hostState // that have answered, this one first
	silent hosts.Missing
	copies []version
	given  *vgmeta.Metadata // the copy in the request, or nil
	chosen version
	// devices has the device of each physical volume of the chosen copy, by UUID.
	devices map[string]string
}

// Recover answers api.RouteVGRecovery. Only an invalid request is an error: other failures are the Problem of a result
// that shows what was found until then.
func (s Service) Recover(ctx context.Context, q api.VGRecoveryRequest) (api.VGRecovery, error) {
	given, err := checkRequest(q)
	if err != nil {
		return api.VGRecovery{}, err
	}
	v := &survey{Service: s, request: q, given: given, result: api.VGRecovery{VG: q.VG, Host: s.Host}}
	if err := v.run(ctx); err != nil {
		v.result.Problem = api.OneLine(err.Error())
	}
	v.result.Copies = v.listCopies()
	return v.result, nil
}

// checkRequest returns the copy in a request, if it has one.
func checkRequest(q api.VGRecoveryRequest) (given *vgmeta.Metadata, err error) {
	if err := lvm.CheckVG(q.VG); err != nil {
		return nil, err
	}
	if q.Overwritten < 0 {
		return nil, api.NewError(api.KindBadRequest, "the overwritten size must not be negative")
	}
	if q.Copy != "" {
		given, err = vgmeta.Parse(q.Copy)
	}
	if err != nil {
		return nil, api.Errorf(api.KindBadRequest, "cannot use the file: %v; specify one from LVM's backup or archive directory", err)
	}
	if given != nil && given.Name != q.VG {
		return nil, api.Errorf(api.KindBadRequest, "cannot use the file: it describes volume group %s instead of %s", given.Name, q.VG)
	}
	return given, nil
}

func (v *survey) run(ctx context.Context) error {
	if err := v.askHosts(ctx); err != nil {
		return err
	}
	// The LUNs are read last, so that a healthy VG is at least as new as every file.
	labels, err := v.metadata().Labels(ctx)
	if err != nil {
		return err
	}
	if v.result.UUID, err = v.identify(labels); err != nil {
		return err
	}
	if err := v.readIntactLUNs(ctx, labels); err != nil {
		return err
	}
	if err := v.examine(ctx, labels); err != nil {
		return err
	}
	if err := v.searchDamagedLUNs(ctx, labels); err != nil {
		return err
	}
	if v.chosen.LockType == model.LockSanlock {
		if v.result.Leases, err = v.checkLeases(ctx); err != nil {
			return err
		}
	}
	if len(v.result.LUNs) == 0 && v.result.Leases != api.LeasesLost {
		v.result.Intact = true
		return nil
	}

	v.result.Freshness, v.result.Doubts = v.judge()
	if err := v.save(); err != nil {
		return err
	}
	if v.result.Freshness != api.CopyCurrent && !v.request.AcceptOutdated {
		return fmt.Errorf("the copy is %s, and an outdated one truncates volumes and omits new ones; resolve the doubts, "+
			"or accept that with --accept-outdated; see %s", v.result.Freshness, howTo)
	}
	v.result.Steps = v.steps()
	return nil
}

const howTo = "'Overwritten metadata' in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md"

// save names the file after its version, so that a later run cannot change what printed steps restore.
func (v *survey) save() error {
	if err := os.MkdirAll(v.Dir, 0o700); err != nil {
		return fmt.Errorf("cannot save the copy: %w", err)
	}
	file := filepath.Join(v.Dir, fmt.Sprintf("%s-%s-%d.vg", v.chosen.Name, v.chosen.UUID[:6], v.chosen.Seqno))
	if err := atomicfile.Write(file, []byte(v.chosen.Raw), 0o600); err != nil {
		return fmt.Errorf("cannot save the copy: %w", err)
	}
	v.result.File = file
	return nil
}

func (v *survey) listCopies() []api.MetadataCopy {
	list := []api.MetadataCopy{}
	for _, c := range v.copies {
		list = append(list, api.MetadataCopy{
			Host: c.host, Source: c.source, UUID: c.UUID, Seqno: c.Seqno, Written: c.Written, Chosen: c.Metadata == v.chosen.Metadata,
		})
	}
	slices.SortStableFunc(list, func(a, b api.MetadataCopy) int { return int(b.Seqno - a.Seqno) })
	return list
}
