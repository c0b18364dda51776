// SPDX-License-Identifier: Apache-2.0
//
// The system's SQLite as a module, with wrappers for calls that Swift cannot make because they are
// variadic or need SQLITE_TRANSIENT.

#pragma once

#include <sqlite3.h>

/// Binds a copy of UTF-8 text to a parameter.
static inline int csqlite_bind_text(sqlite3_stmt* statement, int index, const char* text,
                                    sqlite3_uint64 count) {
  return sqlite3_bind_text64(statement, index, count > 0 ? text : "", count, SQLITE_TRANSIENT,
                             SQLITE_UTF8);
}

/// Binds a copy of the bytes. Zero bytes bind an empty blob, not NULL.
static inline int csqlite_bind_blob(sqlite3_stmt* statement, int index, const void* bytes,
                                    sqlite3_uint64 count) {
  if (count == 0)
    return sqlite3_bind_zeroblob(statement, index, 0);
  return sqlite3_bind_blob64(statement, index, bytes, count, SQLITE_TRANSIENT);
}

/// Turns one of a connection's switches (SQLITE_DBCONFIG_…) on or off.
static inline int csqlite_configure(sqlite3* database, int option, int value) {
  return sqlite3_db_config(database, option, value, (int*)0);
}
