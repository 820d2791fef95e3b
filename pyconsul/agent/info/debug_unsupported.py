"""``DebugConfig`` values for settings that pyconsul does not support: Consul's defaults."""

import sys
from collections.abc import Mapping
from typing import Any

from pyconsul.codec.redact import HIDDEN

UNLIMITED = sys.float_info.max
"""The value that is shown for an unlimited rate, because JSON has no infinity."""


def _all(value: object, names: str) -> dict[str, Any]:
    return dict.fromkeys(names.split(), value)


_AUTO_CONFIG = {
    **_all(False, "Enabled"),
    **_all([], "DNSSANs IPSANs ServerAddresses"),
    "IntroToken": HIDDEN,
    "IntroTokenFile": "",
    "Authorizer": {
        **_all(False, "AllowReuse Enabled"),
        "ClaimAssertions": [],
        "AuthMethod": {
            **_all("", "Description DisplayName TokenLocality"),
            **_all({}, "ACLAuthMethodEnterpriseFields EnterpriseMeta"),
            "Name": "Auto Config Authorizer",
            "Type": "jwt",
            "MaxTokenTTL": "0s",
            "RaftIndex": {"CreateIndex": 0, "ModifyIndex": 0},
            "Config": {
                **_all("", "BoundIssuer JWKSCACert JWKSURL OIDCDiscoveryCACert OIDCDiscoveryURL"),
                **_all(None, "BoundAudiences ClaimMappings JWTSupportedAlgs JWTValidationPubKeys ListClaimMappings"),
                **_all(0, "ClockSkewLeeway ExpirationLeeway NotBeforeLeeway"),
            },
        },
    },
}

UNSERVED: Mapping[str, Any] = {
    **_all(False, "AutopilotDisableUpgradeMigration ConnectMeshGatewayWANFederationEnabled"),
    **_all(False, "DisableAnonymousSignature DisableUpdateCheck PeeringTestAllowPeerRegistrations ReadReplica"),
    **_all(True, "EnableCentralServiceConfig PeeringEnabled"),
    **_all("", "AutopilotRedundancyZoneTag AutopilotUpgradeVersionTag Revision SegmentName"),
    **_all("", "VersionMetadata VersionPrerelease"),
    **_all([], "Experiments GRPCAddrs GRPCTLSAddrs PrimaryGateways Segments"),
    **_all("0s", "ConnectTestCALeafRootChangeSpread"),
    **_all("30s", "CheckReapInterval LocalProxyConfigResyncInterval PrimaryGatewaysInterval"),
    **_all("1m0s", "AEInterval CheckDeregisterIntervalMin"),
    **_all(64, "SegmentLimit SegmentNameLimit SyncCoordinateRateTarget"),
    "AutoConfig": _AUTO_CONFIG,
    "AutoReloadConfigCoalesceInterval": "1s",
    "ConsulCoordinateUpdateBatchSize": 128,
    "ConsulCoordinateUpdateMaxBatches": 5,
    "ConsulCoordinateUpdatePeriod": "5s",
    "ConsulServerHealthInterval": "2s",
    "EnterpriseRuntimeConfig": {},
    "ExposeMaxPort": 21755,
    "ExposeMinPort": 21500,
    "RaftLogStoreConfig": {
        "Backend": "boltdb",
        "BoltDB": {"NoFreelistSync": False},
        "DisableLogCache": False,
        "Verification": {"Enabled": False, "Interval": "0s"},
        "WAL": {"SegmentSize": 67108864},
    },
    "RaftProtocol": 3,
    "Reporting": {"License": {"Enabled": False}},
    "ServerRejoinAgeMax": "168h0m0s",
    "SyncCoordinateIntervalMin": "15s",
    "XDSUpdateRateLimit": 250,
}

UNSERVED_CLOUD: Mapping[str, Any] = {
    **_all("", "AuthURL ClientID Hostname ResourceID ScadaAddress"),
    **_all(HIDDEN, "ClientSecret ManagementToken"),
    "TLSConfig": None,
}

UNSERVED_TELEMETRY: Mapping[str, Any] = {
    **_all("", "CirconusAPIApp CirconusAPIURL CirconusBrokerID CirconusBrokerSelectTag CirconusCheckDisplayName"),
    **_all("", "CirconusCheckForceMetricActivation CirconusCheckID CirconusCheckInstanceID CirconusCheckSearchTag"),
    **_all("", "CirconusCheckTags CirconusSubmissionInterval CirconusSubmissionURL"),
    "CirconusAPIToken": HIDDEN,
    **_all(False, "Disable EnableHostMetrics"),
    "RetryFailedConfiguration": True,
}

UNSERVED_UI: Mapping[str, Any] = {
    **_all("", "MetricsProvider MetricsProviderOptionsJSON"),
    "HCPEnabled": False,
    "MetricsProviderFiles": [],
    "MetricsProxy": {"AddHeaders": [], "BaseURL": "", "PathAllowlist": []},
}
