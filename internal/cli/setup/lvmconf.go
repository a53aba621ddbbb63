package setup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

const (
	lvmConf      = "/etc/lvm/lvm.conf"
	lvmLocalConf = "/etc/lvm/lvmlocal.conf"

	keyHostID      = "local/host_id"
	keyLvmlockd    = "global/use_lvmlockd"
	keyKillCommand = "global/lvmlockctl_kill_command"
	keyTypes       = "devices/types"
)

// lvmSetting is a required value in LVM's syntax, and the file in which it normally belongs. The value of keyTypes is
// an entry that joins the site's list.
type lvmSetting struct{ file, key, value string }

func (s lvmSetting) inEffect(settings map[string]string) bool {
	if s.key == keyTypes {
		return strings.Contains(settings["types"], strings.ReplaceAll(s.value, ", ", ",")) // as lvmconfig prints a list
	}
	return settings[path.Base(s.key)] == strings.Trim(s.value, `"`)
}

// edit returns the new text of a file, and a description of the change.
func (s lvmSetting) edit(file *lvmSyntax) (text, description string) {
	if s.key == keyTypes {
		return file.withItems(s.key, s.value), "add " + s.value + " to " + s.key
	}
	return file.with(s.key, s.value), s.key + " = " + s.value
}

func (p *planner) readLVMSettings(ctx context.Context) (err error) {
	// Parse the files first, because lvmconfig does not explain a wrong encoding.
	for _, file := range []string{lvmConf, lvmLocalConf} {
		if _, err := p.readLVMFile(file); err != nil {
			return err
		}
	}
	if p.settings, err = p.lvm().Config(ctx, keyHostID, keyLvmlockd, keyKillCommand, keyTypes, "devices/use_devicesfile"); err != nil {
		return fmt.Errorf("cannot read the LVM configuration: %w", err)
	}
	return nil
}

func (h *Host) readLVMFile(name string) (*lvmSyntax, error) {
	text, err := h.read(name)
	if err != nil {
		return nil, err
	}
	syntax, err := parseLVM(text)
	if err != nil {
		return nil, api.Errorf(api.KindBadRequest, "cannot read %s: %v", name, err)
	}
	return syntax, nil
}

func (p *planner) planLVMConfig(context.Context) error {
	wanted := []lvmSetting{{lvmLocalConf, keyHostID, strconv.Itoa(p.plan.HostID)}, {lvmConf, keyLvmlockd, "1"}}
	kill := lvmSetting{lvmConf, keyKillCommand, strconv.Quote(p.program("virtlvm") + " lease-lost")}
	if current := p.settings[path.Base(kill.key)]; current == "" {
		wanted = append(wanted, kill)
	} else if !kill.inEffect(p.settings) {
		p.warn("Keeping the existing lvmlockctl_kill_command %q. The recommended value is %s.", current, kill.value)
	}
	for _, driver := range p.drivers {
		wanted = append(wanted, lvmSetting{lvmConf, keyTypes, driver.TypeEntry()})
	}
	wanted = slices.DeleteFunc(wanted, func(s lvmSetting) bool { return s.inEffect(p.settings) })
	if len(wanted) == 0 {
		return nil
	}
	// lvmlocal.conf overrides lvm.conf, so a setting that appears there must be changed there.
	rest, err := p.planLVMFile(lvmLocalConf, wanted)
	if err == nil {
		_, err = p.planLVMFile(lvmConf, rest)
	}
	p.add("Verify the LVM configuration", func(ctx context.Context) error {
		if err := p.readLVMSettings(ctx); err != nil {
			return err
		}
		for _, s := range wanted {
			if !s.inEffect(p.settings) {
				return fmt.Errorf("%s = %s has no effect; remove the setting that overrides it from /etc/lvm/lvm_*.conf", s.key, s.value)
			}
		}
		return nil
	})
	return err
}

// planLVMFile plans the settings that belong in a file or already appear in it, and returns the others.
func (p *planner) planLVMFile(name string, settings []lvmSetting) (rest []lvmSetting, err error) {
	file, err := p.readLVMFile(name)
	if err != nil {
		return nil, err
	}
	before := file.text
	var details []string
	for _, s := range settings {
		if s.file != name && len(file.values[s.key]) == 0 {
			rest = append(rest, s)
			continue
		}
		text, description := s.edit(file)
		if file, err = parseLVM(text); err != nil {
			return nil, fmt.Errorf("cannot set %s in %s: %w", s.key, name, err)
		}
		details = append(details, description)
	}
	p.addEdit(name, before, file.text, details...)
	return rest, nil
}
