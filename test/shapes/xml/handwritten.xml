<domain>
  <!-- virsh define: no ACPI, an LSI controller, a USB disk, and a restart when the guest powers off -->
  <memory unit='KiB'>65536</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <on_poweroff>restart</on_poweroff>
  <on_crash>preserve</on_crash>
  <devices>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='sda' bus='scsi'/></disk>
    <disk type='block' device='disk'>
      <driver name='qemu' type='qcow2' cache='none'/><source dev=''/><target dev='sdz' bus='usb' removable='on'/>
    </disk>
    <controller type='scsi' model='lsilogic'/>
    <interface type='bridge'><source bridge='{{.Bridge}}'/></interface>
  </devices>
</domain>
