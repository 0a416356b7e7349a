// Exit codes and user-facing errors of the command line.

/** The exit codes that the help text documents. */
export const ExitCode = {
  SUCCESS: 0,
  FAILURE: 1,
  USAGE: 2,
  DATABASES_DIFFER: 3,
  INTERRUPTED: 130,
};

/** An expected failure. Only its message is printed, without a stack trace. */
export class CliError extends Error {
  /**
   * @param {string} message
   * @param {number} [exitCode]
   */
  constructor(message, exitCode = ExitCode.FAILURE) {
    super(message);
    this.exitCode = exitCode;
  }
}
