// The programs of the connection thread and the health thread. scripts/embed-thread.mjs writes this module during the build.

export declare const source: string;
export declare const healthSource: string;
