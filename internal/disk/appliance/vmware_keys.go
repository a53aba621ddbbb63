package appliance

import "cmp"

// The keys of this file are those of a .vmx file, which an OVF repeats as ExtraConfig, and the properties of vSphere's API,
// which an OVF has as Config.

const reservations = "the reservations and limits"

var vmwareRules = []rule{
	// Bookkeeping of the hypervisor and of its user interface.
	harmless(`\.encoding config\.version virtualhw\..* vm\.(createdate|lastpowerrequesttimestamp) vmxstats\..* viv\.moid vc\.uuid
		uuid\.(location|action) extendedconfigfile nvram log\..* logging gui\..* migrate\..* ftcpt\..* vmotion\..* checkpoint\..* replay\..*
		softpoweroff cleanshutdown powertype\..* poweropinfo\..* snapshot\.(action|disabled|maxsnapshots) templatevm evccompatibilitymode
		(host|guest|user)cpuid\..* monitor\.phys_bits_used numa\.autosize\..* cpuid\.corespersocket\.auto sched\.swap\..* .*ctkenabled
		guestos\.detailed\.data guestosaltname guestinfo\.(detailed\.data|vmtools\..*|vmware\.components\..*|appinfo|driver\..*)
		(remotedisplay\.maxconnections|msg\.autoanswer|workingdir|filesearchpath|mainmem\..*|memtrimrate|unity\..*)`),
	// VMware Tools, which do not run under KVM.
	harmless(`tools\..* toolscripts\..* toolsinstallmanager\..* vmware\.tools\..* isolation\..* time\.synchronize\..* vmci0\..*`),
	// Devices that every imported guest has in some form, those that only connect others, and the places of devices.
	harmless(`(pcibridge[\d:]+|hpet0|svga|usb(_xhci)?:\d+|vtpm)\..* chipset\.motherboardlayout .*\.pcislotnumber
		(scsi|nvme|sata|ide)\d+\.(present|virtualdev|saswwid|subnqnuuid) .*\.sharedbus=none .*:\d+\.redo= .*:\d+\.mode=persistent
		.*:\d+\.sharing=none .*\.startconnected=true .*\.allowguestconnectioncontrol connectable\..*
		ethernet\d+\.(generatedaddressoffset|uptcompatibility|wakeonpcktrcv|linkstatepropagation\.enable|checkmacaddress|features)
		ethernet\d+\.(dvs\..*|opaquenetwork\.type|externalid|bsdname|displayname) wakeonlanenabled uptcompatibilityenabled
		useautodetect use3drenderer videoramsizeinkb graphicsmemorysizeinkb numdisplays=1 backing\.(writethrough|exclusive)`),
	// Features that are turned off, and default priorities.
	harmless(`(guestinfo\..*|annotation)= .*\.present=false (vcpu|mem)\.hotadd=false (cpu|memory)hot(add|remove)enabled=false
		(vhv|vpmc|vvtd)\.enable=false (nestedhv|vpmc|sev|flags\.vbs|flags\.vvtd|fixedpassthruhotplug)enabled=false
		virtual(smc|ich7m)present=false (mks\.enable3d|enable3dsupport|enablemptsupport|disable_acceleration|guestreadonly)=false
		(disk\.enableuuid|remotedisplay\.vnc\.enabled|smbios\.reflecthost|bios\.forcesetuponce)=false sgxinfo\.(flcmode|epcsize)=unlocked|0
		(simultaneousthreads|cpuid\.numsmt)=1 bios\.bootdelay=0 sched\.cpu\.units sched\.(cpu|mem)\.(min|minsize|max|affinity)=0|-1|all|unlimited
		.*(shares|shares\.level|shareslevel|latencysensitivity)=normal cpuallocation\.shares\.shares sched\..*\.throughputcap=off`),
	lost("the value of the generation ID", `vm\.genidx?`),
	lost("the annotation", `annotation`),
	lost("the guestinfo variables", `guestinfo\..*`),
	lost(reservations, `sched\.(cpu|mem)\.(min|minsize|max|affinity)`),
	lost("hot-adding of CPUs and memory", `(vcpu|mem)\.hotadd (cpu|memory)hotaddenabled`),
	lost("the setting for nested virtualization", `vhv\.enable nestedhvenabled`),
	lost("3D graphics", `mks\.enable3d enable3dsupport`),
	lost("the serial numbers of the disks", `disk\.enableuuid`),
	lost("the VNC settings", `remotedisplay\.vnc\..*`),
}

// addVMwareSettings adds what a .vmx file and an OVF state alike. Guest.Windows must be set.
func (g *Guest) addVMwareSettings(s settings) {
	g.UEFI = s.oneOf("firmware", "bios efi") == "efi" || g.UEFI
	legacy, current := s.on("uefi.secureboot.enabled"), s.on("bootoptions.efisecurebootenabled")
	g.SecureBoot = g.SecureBoot || legacy || current
	g.TPM = s.on("vtpm.present") || g.TPM
	g.LocalTime = s.oneOf("rtc.difffromutc", "0") == "" && g.Windows
	// From vSphere 8 on, the host may choose the topology, and then notes it in the cookie.
	chosen, automatic := s.count("cpuid.corespersocket"), s.count("cpuid.corespersocket.cookie")
	if g.Cores != 0 && chosen != 0 && chosen != g.Cores {
		g.dropValue(s.label("cpuid.corespersocket"), s.get("cpuid.corespersocket"))
	}
	g.Cores = cmp.Or(g.Cores, chosen, automatic)
}
