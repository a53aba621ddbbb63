<domain>
  <!-- virt-install with virtio-scsi on an I/O thread, and a boot order for each device -->
  <memory unit='MiB'>64</memory>
  <iothreads>1</iothreads>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='sda' bus='scsi'/>
      <serial>system</serial><wwn>5000c50015ea71ac</wwn><boot order='1'/>
    </disk>
    <disk type='block' device='disk' snapshot='no'>
      <driver name='qemu' type='qcow2' cache='none' detect_zeroes='unmap' discard='unmap'/><source dev=''/>
      <target dev='sdb' bus='scsi' rotation_rate='1'/><boot order='3'/>
    </disk>
    <controller type='scsi' model='virtio-scsi'><driver iothread='1' queues='1'/></controller>
    <interface type='network'><source network='default'/><model type='virtio'/><boot order='2'/></interface>
    <console type='pty'/>
  </devices>
</domain>
