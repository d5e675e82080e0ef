/**
 * The messages of the Auth service, and the stored form of users, roles and permissions. The fields are documented in
 * proto/.
 */

import { PermissionType } from "../enums.ts";
import { headerOnly, ResponseHeader, type WithHeader } from "./cluster.ts";
import type { MessageType } from "./message-type.ts";
import {
  bool,
  bytes,
  embedded,
  enumeration,
  message,
  type NoFields,
  repeated,
  string,
  uint64,
} from "./message-type.ts";

/** A request that only names a user or a role. */
export interface NameOnly {
  readonly name: string;
}
function nameOnly(messageName: string): MessageType<NameOnly> {
  return message(messageName, { name: string(1) });
}

export interface UserAddOptions {
  readonly noPassword: boolean;
}
export const UserAddOptions: MessageType<UserAddOptions> = message("authpb.UserAddOptions", {
  noPassword: bool(1, "no_password"),
});

export interface User {
  readonly name: Uint8Array;
  readonly password: Uint8Array;
  readonly roles: readonly string[];
  readonly options: UserAddOptions | undefined;
}
export const User: MessageType<User> = message("authpb.User", {
  name: bytes(1),
  password: bytes(2),
  roles: repeated(string(3)),
  options: embedded(4, () => UserAddOptions),
});

export interface Permission {
  /** A PermissionType value. */
  readonly permType: number;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}
export const Permission: MessageType<Permission> = message("authpb.Permission", {
  permType: enumeration(1, PermissionType),
  key: bytes(2),
  rangeEnd: bytes(3, "range_end"),
});

export interface Role {
  readonly name: Uint8Array;
  readonly keyPermission: readonly Permission[];
}
export const Role: MessageType<Role> = message("authpb.Role", {
  name: bytes(1),
  keyPermission: repeated(embedded(2, () => Permission)),
});

export const AuthEnableRequest: MessageType<NoFields> = message("etcdserverpb.AuthEnableRequest", {});

export const AuthDisableRequest: MessageType<NoFields> = message("etcdserverpb.AuthDisableRequest", {});

export const AuthStatusRequest: MessageType<NoFields> = message("etcdserverpb.AuthStatusRequest", {});

export interface AuthenticateRequest {
  readonly name: string;
  readonly password: string;
}
export const AuthenticateRequest: MessageType<AuthenticateRequest> = message("etcdserverpb.AuthenticateRequest", {
  name: string(1),
  password: string(2),
});

export interface AuthUserAddRequest {
  readonly name: string;
  readonly password: string;
  readonly options: UserAddOptions | undefined;
  readonly hashedPassword: string;
}
export const AuthUserAddRequest: MessageType<AuthUserAddRequest> = message("etcdserverpb.AuthUserAddRequest", {
  name: string(1),
  password: string(2),
  options: embedded(3, () => UserAddOptions),
  hashedPassword: string(4),
});

export const AuthUserGetRequest: MessageType<NameOnly> = nameOnly("etcdserverpb.AuthUserGetRequest");

export const AuthUserDeleteRequest: MessageType<NameOnly> = nameOnly("etcdserverpb.AuthUserDeleteRequest");

export interface AuthUserChangePasswordRequest {
  readonly name: string;
  readonly password: string;
  readonly hashedPassword: string;
}
export const AuthUserChangePasswordRequest: MessageType<AuthUserChangePasswordRequest> =
  message<AuthUserChangePasswordRequest>("etcdserverpb.AuthUserChangePasswordRequest", {
    name: string(1),
    password: string(2),
    hashedPassword: string(3),
  });

export interface AuthUserGrantRoleRequest {
  readonly user: string;
  readonly role: string;
}
export const AuthUserGrantRoleRequest: MessageType<AuthUserGrantRoleRequest> = message(
  "etcdserverpb.AuthUserGrantRoleRequest",
  {
    user: string(1),
    role: string(2),
  },
);

export interface AuthUserRevokeRoleRequest {
  readonly name: string;
  readonly role: string;
}
export const AuthUserRevokeRoleRequest: MessageType<AuthUserRevokeRoleRequest> = message(
  "etcdserverpb.AuthUserRevokeRoleRequest",
  {
    name: string(1),
    role: string(2),
  },
);

export const AuthRoleAddRequest: MessageType<NameOnly> = nameOnly("etcdserverpb.AuthRoleAddRequest");

export interface AuthRoleGetRequest {
  readonly role: string;
}
export const AuthRoleGetRequest: MessageType<AuthRoleGetRequest> = message("etcdserverpb.AuthRoleGetRequest", {
  role: string(1),
});

export const AuthUserListRequest: MessageType<NoFields> = message("etcdserverpb.AuthUserListRequest", {});

export const AuthRoleListRequest: MessageType<NoFields> = message("etcdserverpb.AuthRoleListRequest", {});

export interface AuthRoleDeleteRequest {
  readonly role: string;
}
export const AuthRoleDeleteRequest: MessageType<AuthRoleDeleteRequest> = message("etcdserverpb.AuthRoleDeleteRequest", {
  role: string(1),
});

export interface AuthRoleGrantPermissionRequest {
  readonly name: string;
  readonly perm: Permission | undefined;
}
export const AuthRoleGrantPermissionRequest: MessageType<AuthRoleGrantPermissionRequest> =
  message<AuthRoleGrantPermissionRequest>("etcdserverpb.AuthRoleGrantPermissionRequest", {
    name: string(1),
    perm: embedded(2, () => Permission),
  });

export interface AuthRoleRevokePermissionRequest {
  readonly role: string;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}
export const AuthRoleRevokePermissionRequest: MessageType<AuthRoleRevokePermissionRequest> =
  message<AuthRoleRevokePermissionRequest>("etcdserverpb.AuthRoleRevokePermissionRequest", {
    role: string(1),
    key: bytes(2),
    rangeEnd: bytes(3, "range_end"),
  });

export type AuthEnableResponse = WithHeader;
export const AuthEnableResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthEnableResponse");

export const AuthDisableResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthDisableResponse");

export interface AuthStatusResponse extends WithHeader {
  readonly enabled: boolean;
  readonly authRevision: number;
}
export const AuthStatusResponse: MessageType<AuthStatusResponse> = message("etcdserverpb.AuthStatusResponse", {
  header: embedded(1, () => ResponseHeader),
  enabled: bool(2),
  authRevision: uint64(3),
});

export interface AuthenticateResponse extends WithHeader {
  readonly token: string;
}
export const AuthenticateResponse: MessageType<AuthenticateResponse> = message("etcdserverpb.AuthenticateResponse", {
  header: embedded(1, () => ResponseHeader),
  token: string(2),
});

export const AuthUserAddResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthUserAddResponse");

export interface AuthUserGetResponse extends WithHeader {
  readonly roles: readonly string[];
}
export const AuthUserGetResponse: MessageType<AuthUserGetResponse> = message("etcdserverpb.AuthUserGetResponse", {
  header: embedded(1, () => ResponseHeader),
  roles: repeated(string(2)),
});

export const AuthUserDeleteResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthUserDeleteResponse");

export const AuthUserChangePasswordResponse: MessageType<WithHeader> = headerOnly(
  "etcdserverpb.AuthUserChangePasswordResponse",
);

export const AuthUserGrantRoleResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthUserGrantRoleResponse");

export const AuthUserRevokeRoleResponse: MessageType<WithHeader> = headerOnly(
  "etcdserverpb.AuthUserRevokeRoleResponse",
);

export const AuthRoleAddResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthRoleAddResponse");

export interface AuthRoleGetResponse extends WithHeader {
  readonly perm: readonly Permission[];
}
export const AuthRoleGetResponse: MessageType<AuthRoleGetResponse> = message("etcdserverpb.AuthRoleGetResponse", {
  header: embedded(1, () => ResponseHeader),
  perm: repeated(embedded(2, () => Permission)),
});

export interface AuthRoleListResponse extends WithHeader {
  readonly roles: readonly string[];
}
export const AuthRoleListResponse: MessageType<AuthRoleListResponse> = message("etcdserverpb.AuthRoleListResponse", {
  header: embedded(1, () => ResponseHeader),
  roles: repeated(string(2)),
});

export interface AuthUserListResponse extends WithHeader {
  readonly users: readonly string[];
}
export const AuthUserListResponse: MessageType<AuthUserListResponse> = message("etcdserverpb.AuthUserListResponse", {
  header: embedded(1, () => ResponseHeader),
  users: repeated(string(2)),
});

export const AuthRoleDeleteResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.AuthRoleDeleteResponse");

export const AuthRoleGrantPermissionResponse: MessageType<WithHeader> = headerOnly(
  "etcdserverpb.AuthRoleGrantPermissionResponse",
);

export const AuthRoleRevokePermissionResponse: MessageType<WithHeader> = headerOnly(
  "etcdserverpb.AuthRoleRevokePermissionResponse",
);
