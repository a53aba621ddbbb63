package guides

import "slices"

// All returns every guide.
func All() []Guide {
	return slices.Concat(forHosts(), forGuests(), forOperation(), forStorage(), forBackups())
}

func forHosts() []Guide {
	return []Guide{{
		Page: "set-up-hosts",
		Elsewhere: map[string]string{
			"Install the package": "TestSetup/getting_started",
			"Run setup":           "TestSetup/getting_started",
			"Test the cluster":    "TestSetup/getting_started TestPlatform/selftest",
			"The gate":            "TestLossGateSetup/setup_gate_switched",
			"Connect the hosts":   "TestLivedIn/every_command",
			"Replace a host":      "TestReplace/wiped_host",
		},
	}, {
		Page: "connect-the-san",
		Elsewhere: map[string]string{
			"Multipath":         "TestPaths/check TestPaths/all_paths",
			"NVMe over Fabrics": "TestHardware/nvme_timeouts",
			"Other devices":     "TestSharedDevices/unknown_driver",
			"Ceph RBD":          "TestSharedDevices/rbd",
		},
	}, {
		Page: "manage-locks",
		Parts: []Part{{
			Name:     "locks",
			Sections: []string{"Find the holder of a volume", "Keep locks after a guest stops"},
			Before:   map[string]string{"lock transfer": "off vm1"},
		}},
		Elsewhere: map[string]string{
			"Use dlm and Pacemaker":               "TestDlm/guest TestDlm/pacemaker",
			"Use a volume group without lvmlockd": "TestLocks/unsafe_claims",
		},
	}, {
		Page: "upgrade",
		Elsewhere: map[string]string{
			"Upgrade virtlvm":  "TestPackage/upgrade_running",
			"Update all hosts": "TestHAUpdate/rolling_update",
			"Remove a host":    "TestLinuxSite/replicated_lun",
			"Remove virtlvm":   "TestPackage/remove_running",
		},
		Untested: map[string]string{"Upgrade from Debian 12 to 13": "the test hosts have no repository"},
	}}
}

func forGuests() []Guide {
	return []Guide{{
		Page: "manage-guests",
		Parts: []Part{{
			Name:     "create_guests",
			Sections: []string{"Create a guest", "Clone a guest"},
			Given:    "media debian-netinst.iso windows.iso virtio-win.iso",
			Before: map[string]string{
				"detach vm6":     "off vm6",
				"clone vm2 web4": "off vm2 vm7",
				"--snapshot":     "virtlvm snapshot create vm1 before-upgrade",
			},
		}, {
			Name:     "start_guests",
			Sections: []string{"Start and stop", "Work on many guests"},
			Given:    "create vm2 --tag web; create vm3 --tag web; off vm1",
			Before:   map[string]string{"--discard-saved": "running vm1 kvm-b; ssh kvm-b virsh -q managedsave vm1"},
		}, {
			Name:     "change_guests",
			Sections: []string{"Change a guest", "Select a network", "Limit a guest"},
			Given:    "media rescue.iso",
			Before: map[string]string{
				"set vm1 --network br0": "on_both 'ip link add br0 up type bridge'",
				"portgroup=dmz":         `on_both "network lan '<portgroup name=\"dmz\"/>'"`,
			},
			Untyped: map[string]string{"vlan=42": "TestLinuxLoad/settings"}, // Debian 12 has no VLANs on a Linux bridge
		}, {
			Name:     "delete_guests",
			Sections: []string{"Delete or rename a guest", "Registered guests", "Delegate guests to a team"},
			Given:    "off vm1; create vm2; create vm3; on_both 'groupadd -f web-team'",
			Before:   map[string]string{"register --all": "create vm1; virtlvm guest unregister vm1 --host kvm-a"},
		}},
		Elsewhere: map[string]string{
			"Open a console":              "TestRegressionDelegates/operator",
			"Update the Secure Boot keys": "TestRegressionBootKeys/update",
		},
	}, {
		Page:  "import-export",
		Parts: []Part{{Name: "disk_images", Sections: []string{"Disk images"}}},
		Elsewhere: map[string]string{
			"From VMware":   "TestLinux/import_ova",
			"From Proxmox":  "TestRegressionImportKeys/proxmox_guest",
			"Start at once": "TestLinuxStartNow/start_now",
		},
	}, {
		Page: "use-other-tools",
		Elsewhere: map[string]string{
			"OpenTofu and Ansible": "TestLinuxCode/as_code TestProvider/plans",
			"libvirt's tools":      "TestAdoptTools/install_and_clone",
			"Storage pools":        "TestAdoptPools/pool_lifecycle",
		},
	}}
}

func forOperation() []Guide {
	return []Guide{{
		Page: "migrate-guests",
		Parts: []Part{{
			Name:        "migrate_guests",
			Sections:    []string{"Migrate a guest", "Tune migrations", "Encrypt migrations"},
			NeedsSecond: true,
			Given:       "create vm2",
			Before: map[string]string{
				"virsh migrate":  "running vm1",
				"move vm2":       "virtlvm guest unregister vm2 --host kvm-a",
				"--to-vg vg_two": "running vm1",
				"--max-downtime": "running vm1",
			},
		}, {
			Name:     "drain_hosts",
			Sections: []string{"Drain a host", "Placement"},
			Given:    "create vm2; create vm3; running vm3",
			Before: map[string]string{
				"! virtlvm host drain": `virtlvm guest unregister vm2 --host kvm-a
virsh dumpxml vm2 | sed "s/cache='none'/cache='unsafe'/; s/io='native'//" | virsh -q define /dev/stdin; virsh -q start vm2`,
				"cluster balance": "virtlvm host restore kvm-a; off vm2; virtlvm guest register vm2",
			},
		}},
		Elsewhere: map[string]string{"Use your own certificates": "TestMigrate/changing_certificates"},
	}, {
		Page: "keep-guests-running",
		Parts: []Part{{
			Name:     "restart_guests",
			Sections: []string{"Enable automatic restart", "Test it", "Survive outages", "A guest hangs", "Stop and start the whole cluster"},
			Given:    "create vm2",
			Before: map[string]string{
				"virtlvm status\n": "until virtlvm status | grep 'restarted vm1'; do sleep 1; done",
				"--panic-device":   "virtlvm ha enable vm2 --delay 0s; running vm2",
			},
		}},
		Elsewhere: map[string]string{
			"A host loses its network":  "TestLinuxOutages/outages",
			"Shorten the recovery time": "TestRecovery/change",

			"A host has failed: find out what happened": "TestHADeaths/power_cut TestHADeaths/lost_storage",
		},
	}, {
		Page: "monitor",
		Parts: []Part{{
			Name: "monitor",
			Sections: []string{
				"Check health", "Get notified", "Silence an alarm", "Collect metrics", "Find out what happened", "Find out who did what",
			},
			Given: "echo secret >smtp; echo http://127.0.0.1:8065/hook >chat-url",
			Untyped: map[string]string{
				"! virtlvm alarm list": "TestAlarms/conditions",
				"notify test":          "TestHANotify/notifications",
			},
		}},
		Elsewhere: map[string]string{
			"Follow and cancel commands": "TestLivedIn/every_command TestVolumes",
			"Use the Cockpit page":       "TestCockpit/administrator",
		},
	}, {
		Page:  "troubleshoot",
		Parts: []Part{{Name: "troubleshoot", Sections: []string{"Troubleshoot", "Report a bug"}}},
		Elsewhere: map[string]string{
			"A volume group is frozen":         "TestSAN/frozen_vg",
			"A command is unresolved":          "TestHoldsOfAResolvedCommand",
			"Start a guest without the daemon": "TestSmoke/release_while_masked",
		},
	}}
}

func forStorage() []Guide {
	return []Guide{{
		Page: "manage-volumes",
		Parts: []Part{{
			Name:     "manage_volumes",
			Sections: []string{"Add or remove a disk", "Resize a disk", "Flatten an overlay", "Copy a disk", "Change disks with virsh"},
			Given:    "template; virtlvm guest create vm2 --image vg_san/debian --linked --memory 512M --start; volume installer old",
			Before: map[string]string{
				"detach vm1 vdd":  "off vm1",
				"volume snapshot": "running vm1",
				"--overwrite":     "off vm1",
				"guest resolve": `create vm4; virtlvm guest unregister vm4 --host kvm-a; virsh dumpxml vm4 | ssh kvm-b virsh -q define /dev/stdin
volume vm4-new; virsh dumpxml vm4 | sed s/vm4-vdb/vm4-new/ | virsh -q define /dev/stdin`,
			},
		}, {
			Name:     "snapshots_and_space",
			Sections: []string{"Snapshots", "Thin volumes", "Monitor capacity", "Free space"},
			Before: map[string]string{
				"snapshot repair": "off vm1",
				"volume compact":  "virtlvm snapshot delete vm1 failed-upgrade",
				"vg space\n":      "backup; virtlvm backup restore vm1",
			},
		}},
	}, {
		Page:  "change-storage",
		Parts: []Part{{Name: "move_disks", Sections: []string{"Move disks", "Move files and block devices"}, NeedsSecond: true}},
		Elsewhere: map[string]string{
			"Add, grow or remove a LUN": "TestStorage/luns",
			"Replace the array":         "TestStorage/replace_san",
			"Enlarge the metadata area": "TestStock/metadata_full",
		},
	}}
}

func forBackups() []Guide {
	return []Guide{{
		Page: "back-up-guests",
		Parts: []Part{{
			Name:     "schedule_backups",
			Sections: []string{"Set a policy", "Check the results", "Remove old backups", "Watch the space"},
			Before:   map[string]string{"backup delete": "backup"},
		}, {
			Name:     "back_up_guests",
			Sections: []string{"Back up by hand", "Comparisons"},
			Before:   map[string]string{"--exclude-disk": "data_disk"},
		}},
		Elsewhere: map[string]string{
			"Prove that all guests are protected": "TestLinuxSite/site_loss TestManualWorkMeetsARequirement",
			"Let operators take backups":          "TestOperatorTakesBackups",
		},
	}, {
		Page: "restore-backups",
		Parts: []Part{{
			Name:        "restore_backups",
			Sections:    []string{"Verify and test", "Restore a guest", "Start a guest from its backup", "Restore one disk"},
			NeedsSecond: true,
			Given:       "data_disk; backup; backup",
			Before: map[string]string{
				"! virtlvm backup verify": `f=$(latest_image); cp -p $f /root/intact; echo damage >>$f`,
				"--name vm1-test":         `cp -p /root/intact $(latest_image); rm /root/intact; virtlvm backup verify vm1`,
				"backup restore vm1\n":    "off vm1",
				"--undo":                  "virtlvm guest detach vm1 vdd",
			},
		}},
		Elsewhere: map[string]string{
			"Test the off-site copy":  "TestLinuxSite/site_loss TestPolicyBootsTheOffsiteCopy",
			"Restore single files":    "TestLinuxFiles/single_files TestFiles/encrypted",
			"Restore without virtlvm": "TestOutagesOfASite/site_drill",
		},
	}, {
		Page: "recover-from-a-disaster",
		Parts: []Part{{
			Name:     "renew_a_record",
			Sections: []string{"Renew a record"},
			Given:    "off vm1; lvremove -qq -y vg_san/virtlvm-record-$(virsh domuuid vm1)",
		}},
		Elsewhere: map[string]string{
			"Ransomware and the loss of a site": "TestLinuxSite/site_loss",
			"Restore a site":                    "TestOutagesOfASite/site_drill TestPlansOfAnOffSiteCopy",
			"Fail over to a replicated LUN":     "TestLinuxSite/replicated_lun",
			"A guest without a definition":      "TestGuestOfADeadHostKeepsItsDisks",
			"Restore the guests":                "TestRegressionRestore/undo_and_lost_volumes TestClusterRestoreKeepsIntactDisks",
			"Overwritten metadata":              "TestMetadataLoss/intact_leases",
		},
		Untested: map[string]string{"Move the global lock": "it needs the real lvmlockd with a LUN that is gone for good"},
	}}
}
