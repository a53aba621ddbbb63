package setup

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lun"
)

// chooseDeviceTypes selects the drivers that LVM must learn. It adds no other, because the host's LVM would then also see the
// volume groups of guests that have a whole device.
func (p *planner) chooseDeviceTypes(ctx context.Context) error {
	if err := p.checkDeviceTypes(); err != nil {
		return err
	}
	ignored, err := p.luns().Ignored(ctx)
	if err != nil {
		return err
	}

	p.drivers, err = p.luns().UnknownDrivers(ctx, func(d lun.Driver) bool {
		isRequested := slices.Contains(p.opts.DeviceTypes, d.Name)
		hasNewDevice := slices.ContainsFunc(p.opts.Devices, func(device string) bool { return p.luns().Drives(d, device) })
		hasOurGroup := slices.ContainsFunc(ignored.PVs, func(pv lun.IgnoredPV) bool { return pv.Driver == d.Name && p.isOurs(pv) })
		return isRequested || hasNewDevice || hasOurGroup
	})
	if err != nil {
		return err
	}

	for _, pv := range ignored.PVs {
		isRevealed := slices.ContainsFunc(p.drivers, func(d lun.Driver) bool { return d.Name == pv.Driver })
		if isRevealed && pv.VG != "" && !p.isOurs(pv) {
			p.warn("LVM will also accept %s, which has the volume group %s. If that belongs to a guest, first exclude the device with "+
				"LVM's filter or devices file, or this host may activate its volumes.", pv.Name, pv.VG)
		}
	}
	return nil
}

func (p *planner) checkDeviceTypes() error {
	loaded, err := p.luns().Drivers()
	if err != nil {
		return err
	}
	for _, name := range p.opts.DeviceTypes {
		if !slices.ContainsFunc(loaded, func(d lun.Driver) bool { return d.Name == name }) {
			return api.Errorf(api.KindNotFound, "/proc/devices lists no block device driver %q; check the name, and load the driver", name)
		}
	}
	return nil
}

// isOurs reports whether a physical volume belongs to a volume group that this host is meant to use.
func (p *planner) isOurs(pv lun.IgnoredPV) bool {
	if pv.VG == "" {
		return false
	}
	isNamed := pv.VG == p.opts.VG || slices.Contains(p.Config.NamedVGs(), pv.VG)
	return isNamed || (pv.IsShared() && p.Config.Scope.Includes(pv.VG))
}

// plannedLUNs describes the storage as it will be once LVM is configured.
func (p *planner) plannedLUNs() lun.Host {
	luns := p.luns()
	luns.Assumed = p.drivers
	return luns
}

// warnAboutDevices does not refuse an existing volume group, because hosts must be able to join it to move its volumes away.
func (p *planner) warnAboutDevices(context.Context) error {
	for _, vg := range p.shared {
		if !p.Config.Scope.Includes(vg.Name) {
			continue
		}
		for _, pv := range vg.PVs {
			if err := p.luns().Backend(pv).Unsuitable(); err != nil {
				p.warn("%s is unsuitable for volume group %s: %v.", pv, vg.Name, err)
			}
		}
	}
	return nil
}
