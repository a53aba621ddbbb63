<domain>
  <!-- virt-manager for an old Windows: a full IDE controller and a floppy drive -->
  {{template "osinfo" "http://microsoft.com/win/xp"}}
  <memory unit='MiB'>64</memory>
  <os><type arch='i686' machine='pc'>hvm</type><boot dev='hd'/><boot dev='fd'/></os>
  <features><acpi/><apic/><pae/></features>
  <clock offset='localtime'/>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='directsync'/><source dev=''/><target dev='hda' bus='ide'/></disk>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='hdb' bus='ide'/></disk>
    <disk type='file' device='cdrom'><driver name='qemu' type='raw'/><target dev='hdc' bus='ide'/><readonly/></disk>
    <disk type='file' device='floppy'><driver name='qemu' type='raw'/><target dev='fda' bus='fdc'/></disk>
    {{template "ich9-usb"}}
    {{template "nat" "rtl8139"}}
    <graphics type='vnc' port='-1'/>
    <video><model type='cirrus'/></video>
    <memballoon model='none'/>
  </devices>
</domain>
