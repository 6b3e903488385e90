# Unmodified Open vSwitch from the distribution's package. If the base image has all packages, nothing is installed. Node setup
# needs nftables. busybox (static, from the distribution) listens for the health checks of load balancers. strongSwan runs only
# in the DaemonSet encryption.
ARG BASE=debian:trixie-slim
FROM ${BASE}
RUN { command -v ovs-vswitchd && command -v swanctl; } >/dev/null || { \
      printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d \
      && apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
           openvswitch-switch nftables iproute2 ethtool kmod \
           strongswan-charon strongswan-swanctl libstrongswan-standard-plugins libcharon-extra-plugins \
      && rm -rf /var/lib/apt/lists/*; }
RUN rm -f /etc/openvswitch/conf.db
COPY busybox /bin/busybox
COPY LICENSE THIRD-PARTY-NOTICES /usr/share/doc/weft/
