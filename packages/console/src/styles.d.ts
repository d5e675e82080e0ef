/** The build bundles all styles into one CSS file. */
declare module "*.css";
