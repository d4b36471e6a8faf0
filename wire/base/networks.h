/* wire/base/networks.h: the IPv4 networks that this machine is in. Not by getifaddrs: its netlink socket is denied to confined services. */
#pragma once

#include <net/if.h>
#include <netinet/in.h>
#include <sys/ioctl.h>

#include "base.h"

enum { NETWORKS_MAX = 1024 };
struct network { in_addr_t own, mask; };

static inline in_addr_t network_address(const struct sockaddr *any)
{
	struct sockaddr_in address;
	memcpy(&address, any, sizeof address);
	return address.sin_addr.s_addr;
}

static inline bool network_has(struct network n, in_addr_t address)
{
	return ((n.own ^ address) & n.mask) == 0;
}

/* fd: any IPv4 socket. Returns how many. */
static inline size_t networks_list(int fd, struct network out[NETWORKS_MAX])
{
	struct ifreq rows[NETWORKS_MAX] = { 0 };
	struct ifconf all = { .ifc_len = sizeof rows, .ifc_req = rows };
	size_t count = 0, listed = ioctl(fd, SIOCGIFCONF, &all) == 0 ? (size_t)all.ifc_len / sizeof *rows : 0;
	for (size_t i = 0; i < listed; i++) {
		in_addr_t own = network_address(&rows[i].ifr_addr);
		if (ioctl(fd, SIOCGIFNETMASK, &rows[i]) == 0)
			out[count++] = (struct network){ own, network_address(&rows[i].ifr_netmask) };
	}
	return count;
}
