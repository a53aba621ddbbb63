package san

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
)

// Set changes a setting of the host: one of lvm.conf or lvmlocal.conf by its lvmconfig name, or "use_watchdog" or
// "watchdog_fire_timeout" of sanlock.conf. The latter is only reported, and changes no expiry. "" restores the default.
func (h *Host) Set(name, value string) error {
	return h.change("set "+name, func(_ *state, hs *hostState) error {
		if hs.Conf == nil {
			hs.Conf = map[string]string{}
		}
		if hs.Conf[name] = value; value == "" {
			delete(hs.Conf, name)
		}
		return nil
	})
}

// setting is a value as lvmconfig prints it.
func (h *hostState) setting(name string) (string, bool) {
	values := map[string]string{
		"use_lvmlockd": "1", "lvmlockctl_kill_command": `""`, "sanlock_lv_extend": "256", "scan_lvs": "0",
		"host_id": strconv.Itoa(h.ID), "use_watchdog": "1", "activation": "1", "test": "0", "volume_list": "",
		"io_memory_size": "8192", "archive_dir": `"/etc/lvm/archive"`,
	}
	maps.Copy(values, h.Conf)
	v, ok := values[name]
	return v, ok
}

// lvmconfig imitates lvmconfig(8) for a few named settings.
func (c *call) lvmconfig() int {
	o, ok := c.parse("typeconfig= type=")
	if !ok {
		return exitUsage
	}
	c.wait(delayRead)
	code := exitOK
	err := c.view(func(_ *state, hs *hostState) error {
		for _, path := range o.rest {
			_, name, _ := strings.Cut(path, "/")
			value, ok := hs.setting(name)
			if !ok {
				c.warn("Configuration node %s not found", path)
				code = exitFailed
				continue
			}
			if value != "" {
				fmt.Fprintf(&c.out, "%s=%s\n", name, value)
			}
		}
		return nil
	})
	if err != nil {
		return c.broken(err)
	}
	return code
}

// disks returns the fields of one disk for each VG, with a name such as real hosts have.
func (st *state) disks(hs *hostState) (rows []map[string]string) {
	for i, vg := range st.seenVGs(hs) {
		rows = append(rows, map[string]string{
			"pv_name": fmt.Sprintf("/dev/vd%c", 'b'+i%25), "vg_name": vg.Name, "vg_tags": strings.Join(vg.Tags, ","), "pv_uuid": vg.UUID,
			"pv_attr": "a--", "pe_start": "0", "pv_size": fmt.Sprint(vg.Size), "pv_used": fmt.Sprint(vg.Size - vg.free()),
			"lv_name": lockLVName,
		})
	}
	return rows
}

// luns returns the fields of the devices that a host can read directly, and of its missing PVs.
func (c *call) luns(st *state, hs *hostState) (rows []map[string]string) {
	for _, vg := range st.seenVGs(hs) {
		c.warnOfMissingPV(hs, vg)
		for number := 1; number <= vg.pvCount(); number++ {
			r := row{host: hs, vg: vg, lun: number}
			rows = append(rows, map[string]string{
				"pv_name": r.pv(), "pv_uuid": vg.pvUUID(number), "pv_attr": r.pvAttr(), "vg_name": vg.Name, "vg_uuid": vg.UUID,
			})
		}
	}
	return append(rows, map[string]string{"pv_name": lunDevice(st.spareName(hs)), "pv_attr": "---"})
}

// pvs is pvs(8).
func (c *call) pvs() int {
	o, ok := c.parse(reportOptions)
	if !ok {
		return exitUsage
	}
	c.wait(delayRead)
	cols := strings.Split(orDefault(o.last("options"), "pv_name,vg_name"), ",")
	var lines [][]string
	err := c.view(func(st *state, hs *hostState) error {
		rows := st.disks(hs)
		if o.has("all") {
			rows = c.luns(st, hs)
		}
		for _, values := range rows {
			var line []string
			for _, col := range cols {
				line = append(line, values[col])
			}
			lines = append(lines, line)
		}
		return nil
	})
	if err != nil {
		return c.broken(err)
	}
	if strings.HasPrefix(o.last("reportformat"), "json") {
		c.json("pv", cols, lines)
		return exitOK
	}
	for _, line := range lines {
		c.say("%s", strings.Join(line, " "))
	}
	return exitOK
}

// statusDetails is `sanlock client status -D`, shortened.
func (c *call) statusDetails(st *state, hs *hostState) {
	now := c.san.now(st)
	watchdog, _ := hs.setting("use_watchdog")
	b := &c.out
	fmt.Fprintf(b, "daemon %s\n    our_host_name=%s\n    use_watchdog=%s\n    monotime=%d\n    version_str=3.9.5\n",
		hs.Name, hs.Name, watchdog, vgUptime(hs, now.UnixNano()))
	if seconds, isSet := hs.setting("watchdog_fire_timeout"); isSet {
		fmt.Fprintf(b, "    watchdog_fire_timeout=%s\n", seconds)
	}
	fmt.Fprint(b, "p -1 helper\n    ci=0\np -1 status\n    ci=2\n")
	for _, vg := range st.spaces(hs) {
		d := vg.Deltas[hs.ID]
		result, success := 1, vgUptime(hs, now.UnixNano())
		if d != nil && d.SilentAt != 0 {
			result, success = -202, vgUptime(hs, d.SilentAt)
		}
		fmt.Fprintf(b, "s lvm_%s:%d:%s:0\n    list=spaces\n    space_id=1\n    io_timeout=%d\n    sector_size=512\n    align_size=%d\n"+
			"    renew_fail=0\n    space_dead=0\n    killing_pids=0\n    renewal_last_result=%d\n    renewal_last_attempt=%d\n    renewal_last_success=%d\n",
			vg.Name, hs.ID, lockLVPath(vg.Name), st.IOTimeout, leaseSize, result, vgUptime(hs, now.UnixNano()), success)
	}
}

// renewal is `sanlock client renewal`, with a single entry.
func (c *call) renewal(st *state, hs *hostState, vg string) {
	if sp := hs.Spaces[vg]; sp != nil && !sp.Lost {
		fmt.Fprintf(&c.out, "timestamp=%d read_ms=1 write_ms=2 next_timeouts=0 next_errors=0\n", vgUptime(hs, c.san.now(st).UnixNano()))
	}
}
